//go:build long

package program_test

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
)

// Nodes that are started with etcd's flags form one cluster, even if they are killed while they
// bootstrap.
func TestEtcdFlagsBootstrapSurvivesKills(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := etcdCluster(t, store, "http", fastEtcd)
		for range 3 {
			c.node()
		}
		for _, i := range rand.Perm(3) {
			c.begin(c.nodes[i])
		}
		for range 6 {
			time.Sleep(rand.N(500 * time.Millisecond)) // kill at a random point
			n := c.nodes[rand.IntN(3)]
			kill9(n)
			c.begin(n)
		}
		c.oneCluster()
		c.nodes[0].put("user1", "batman")
		c.awaitKey("user1", "batman", c.nodes...)
	})
}

// Many deployments use one CA for clients and nodes, as kubeadm does, or no CA at all.
func TestEtcdFlagsWithCertificates(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	maker, err := certs.OpenAuthority(string(ca))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	client := certs.Files{CA: filepath.Join(string(ca), "ca.crt"), Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key")}
	if _, err := maker.IssueClient(client.Cert, client.Key, time.Hour, "client"); err != nil {
		t.Fatal(err)
	}
	known, err := certs.ForClient(client)
	if err != nil {
		t.Fatal(err)
	}
	unchecked := &tls.Config{InsecureSkipVerify: true} // the nodes' certificates cannot be verified
	for _, tt := range []struct {
		name  string
		flags string
		as    *tls.Config
	}{
		{"one authority", "--cert-file=node.crt --key-file=node.key --trusted-ca-file=ca.crt --client-cert-auth=true " +
			"--peer-cert-file=node.crt --peer-key-file=node.key --peer-trusted-ca-file=ca.crt --peer-client-cert-auth=true", known},
		{"none", "--auto-tls --peer-auto-tls", unchecked},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			c := etcdCluster(t, "bolt", "https", strings.Fields(tt.flags)...)
			c.http.Transport.(*http.Transport).DialContext = (&tls.Dialer{Config: tt.as}).DialContext
			for range 3 {
				ca.equip(t, c.node())
			}
			c.begin(c.nodes...)
			c.oneCluster()
			c.follower().put("user1", "batman")
			c.awaitKey("user1", "batman", c.nodes...)

			stranger := &http.Client{Transport: &http.Transport{TLSClientConfig: unchecked, DisableKeepAlives: true}}
			resp, err := stranger.Get("https://" + c.nodes[0].HTTP + "/key/user1")
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close() // read-only
			if letIn := resp.StatusCode == http.StatusOK; letIn != (tt.as == unchecked) {
				t.Errorf("a client without a certificate was answered %s", resp.Status)
			}
		})
	}
}

// The nodes of a secured cluster also find each other, if they start with the same secret.
func TestEtcdFlagsInSecuredCluster(t *testing.T) {
	t.Parallel()
	secret := run(t, "token", "new")
	c := etcdCluster(t, "bolt", "http")
	line := c.line
	c.line = func(n *node) []string { return append([]string{"-join-token-file=secret"}, line(n)...) }
	for range 3 {
		c.node().give("secret", secret.stdout)
	}
	c.begin(c.nodes...)
	clusters := map[string]bool{}
	for _, n := range c.nodes {
		if err := n.awaitServing(n.c.t); err != nil {
			t.Fatal(err)
		}
		marker, err := os.ReadFile(filepath.Join(n.Dir, "member", "keyval", "keyval.json"))
		if err != nil {
			t.Fatal(err)
		}
		var is struct {
			Cluster string `json:"cluster_id"`
		}
		if err := json.Unmarshal(marker, &is); err != nil {
			t.Fatal(err)
		}
		clusters[is.Cluster] = true
	}
	if len(clusters) != 1 {
		t.Errorf("the nodes are in the clusters %v", clusters)
	}
}

// The node serves the endpoints that probes and scrapers expect of etcd.
func TestServesEtcdHealthEndpoints(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http")
	metrics, also := freeAddr(t), freeAddr(t)
	n := c.node("--listen-metrics-urls", "http://"+metrics, "--listen-client-http-urls=http://"+also)
	n.start()
	n.awaitReady()
	for url, want := range map[string]string{
		metrics + "/health":                   `"health":"true"`,
		metrics + "/health?serializable=true": `"health":"true"`,
		metrics + "/livez":                    "ok\n",
		metrics + "/readyz":                   "ok\n",
		metrics + "/readyz/linearizable_read": "ok\n",
		metrics + "/livez/serializable_read":  "ok\n",
		metrics + "/readyz?verbose":           "[+]non_learner ok",
		metrics + "/livez?verbose":            "[+]serializable_read ok",
		metrics + "/metrics":                  "keyval_",
		also + "/status":                      `"id":"` + n.ID + `"`,
	} {
		resp, err := c.http.Get("http://" + url)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close() // read-only
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(got), want) {
			t.Errorf("GET %s: got %s %s, %v, want %s", url, resp.Status, got, err, want)
		}
	}
	learnerMetrics := freeAddr(t)
	learner := c.node("--initial-cluster-state=existing", "--listen-metrics-urls", "http://"+learnerMetrics)
	n.awaitAnswer(http.MethodPost, "/v3/cluster/member/add", `{"isLearner":true,"peerURLs":["http://`+learner.Raft+`"]}`, http.StatusOK, "")
	learner.start()
	learner.awaitReady()
	resp, err := c.http.Get("http://" + learnerMetrics + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("GET /readyz at a learner: got %s, want 503", resp.Status)
	}
	n.put("large", strings.Repeat("x", 1<<20))
	c.keyval("settings", "quota_bytes=1048576")
	for query, want := range map[string]int{"": http.StatusServiceUnavailable, "?exclude=NOSPACE&serializable=true": http.StatusOK} {
		resp, err := c.http.Get("http://" + metrics + "/health" + query)
		if err != nil {
			t.Fatal(err)
		}
		if _ = resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("GET /health%s without space: got %s, want %d", query, resp.Status, want)
		}
	}
}

// The duration of a call that its client ends is not a latency, and is not recorded as one.
func TestLongLivedCallsRecordNoLatency(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http")
	n := c.node()
	n.start()
	n.awaitReady()
	for _, call := range []struct {
		path, body, route string
		timed             bool
	}{
		{"/v3/kv/range", `{"key":"YQ=="}`, "/etcdserverpb.KV/Range", true},
		{"/v3/lease/keepalive", `{"ID":"1"}`, "/etcdserverpb.Lease/LeaseKeepAlive", false},
		{"/v3/election/campaign", `{}`, "/v3electionpb.Election/Campaign", false},
	} {
		n.ask(http.MethodPost, call.path, call.body)
		got := n.ask(http.MethodGet, "/metrics", "").body
		if !strings.Contains(got, `keyval_http_requests_total{route="`+call.route+`"`) {
			t.Errorf("%s is not counted", call.path)
		}
		if timed := strings.Contains(got, `keyval_http_request_seconds_count{route="`+call.route+`"`); timed != call.timed {
			t.Errorf("%s: it is %t that its time is told, want %t", call.path, timed, call.timed)
		}
	}
}
