//go:build long

package program_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// issueClient returns a client certificate for a user.
func (a authority) issueClient(t *testing.T, user string) tls.Certificate {
	t.Helper()
	maker, err := certs.OpenAuthority(string(a))
	if err != nil {
		t.Fatal(err)
	}
	base := filepath.Join(t.TempDir(), "client")
	if _, err := maker.IssueClient(base+".crt", base+".key", time.Hour, user); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(base+".crt", base+".key")
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// equip gives n the files ca.crt, node.crt and node.key.
func (a authority) equip(t *testing.T, n *node) {
	t.Helper()
	cert, key := a.issue(t, n)
	n.give("ca.crt", a.cert(t))
	n.give("node.crt", cert)
	n.give("node.key", key)
}

// overTLS returns a transport that encrypts requests to http:// URLs, and presents the certificates.
func overTLS(t *testing.T, with ...tls.Certificate) *http.Transport {
	conf := &tls.Config{InsecureSkipVerify: true, Certificates: with} // the tests are about what servers accept
	transport := &http.Transport{DialContext: (&tls.Dialer{Config: conf}).DialContext}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// awaitAnswer repeats a request until the response has the status and contains the text.
func (n *node) awaitAnswer(method, path, body string, status int, text string) {
	n.c.t.Helper()
	await(n.c.t, method+" "+path+" at "+n.ID, func() error {
		a, err := n.do(method, path, body)
		if err == nil && (a.status != status || !strings.Contains(a.body, text)) {
			err = fmt.Errorf("got %v, want %d and %q", a, status, text)
		}
		return err
	})
}

// addRoot creates the user root, and returns a token for it.
func (n *node) addRoot(password string) string {
	n.c.t.Helper()
	m := &matrix{ownCluster: &ownCluster{cluster: n.c}}
	m.admin(http.MethodPost, "/users", api.NewUser{Name: "root", Password: password, Roles: []string{"root"}})
	if password == "" {
		return ""
	}
	_, token, _ := strings.Cut(m.admin(http.MethodPost, "/tokens", `{"user":"root"}`), `"secret":"`)
	token, _, _ = strings.Cut(token, `"`)
	return token
}

// withToken is a transport that adds a token to each request.
type withToken struct {
	http.RoundTripper
	token string
}

func (w withToken) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+w.token)
	return w.RoundTripper.RoundTrip(r)
}

const authEnable = "/v3/auth/enable"

// All members advertise one client URL, at which nothing listens.
func TestEtcdFlagsNeedOnlyPeerPort(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http", fastEtcd, "--advertise-client-urls=http://"+freeAddr(t))
	c.startAll(c.node(), c.node(), c.node())
	serveEverything := func(value string) {
		for _, n := range c.nodes {
			n.put("key", value)
			n.awaitAnswer(http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`, http.StatusOK, "revision")
			n.awaitAnswer(http.MethodGet, "/key/key?consistency=linearizable", "", http.StatusOK, value)
		}
		await(t, "an overview and a timeline of all members", func() error {
			var o api.Overview
			var history api.Timeline
			errs := []error{c.nodes[1].getJSON("/overview", &o), c.nodes[1].getJSON("/timeline", &history)}
			if len(o.Members) != len(c.nodes) || len(history.Members) != len(c.nodes) {
				errs = append(errs, fmt.Errorf("got %d and %d members", len(o.Members), len(history.Members)))
			}
			for _, m := range o.Members {
				if m.Error != "" {
					errs = append(errs, errors.New(m.Error))
				}
			}
			for _, f := range o.Findings {
				if f.Code == "http-unreachable" {
					errs = append(errs, errors.New(f.Message))
				}
			}
			return errors.Join(errs...)
		})
	}
	serveEverything("open")
	const secure = `{"goal":"require"}`
	c.nodes[0].awaitAnswer(http.MethodPut, "/encryption", secure, http.StatusConflict, "both advertise")

	token := c.nodes[0].addRoot(matrixPassword)
	c.nodes[1].awaitAnswer(http.MethodPatch, "/access", `{"enforced":true}`, http.StatusConflict, "not_secured")
	anonymous := c.http.Transport
	c.http.Transport = withToken{anonymous, token}
	c.nodes[1].awaitAnswer(http.MethodPost, authEnable, "{}", http.StatusOK, "")
	c.node("--initial-cluster-state=existing").start()
	serveEverything("enforced")
	c.nodes[0].awaitAnswer(http.MethodPut, "/encryption", secure, http.StatusConflict, "etcdctl auth disable")

	// keyval's commands log in without TLS on the member's machine.
	home, at := t.TempDir(), "http://"+c.nodes[0].HTTP
	if err := os.WriteFile(filepath.Join(home, "password"), []byte(matrixPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := runIn(t, home, "login", "-user=root", "-password-file=password", "-timeout="+patience.String(), at); got.code != 0 {
		t.Fatalf("keyval login: %+v", got)
	}
	if got := runIn(t, home, "doctor", "-o=json", "-timeout="+patience.String(), "-endpoints="+at); !strings.Contains(got.stdout, "peer-port-root") || strings.Contains(got.stdout, "no-leader") {
		t.Errorf("keyval doctor: %+v", got)
	}

	// Alone, a member applies nothing, and knows only from its log that it needs a login.
	kill9(c.nodes...)
	c.begin(c.nodes[0])
	c.http.Transport = anonymous
	await(t, "a refusal of the status", func() error {
		a, err := c.nodes[0].do(http.MethodGet, "/status", "")
		if err == nil && a.status == http.StatusOK {
			return harness.Final(errors.New("it is served without a login"))
		}
		if err == nil && a.status != http.StatusUnauthorized {
			err = errors.New(a.String())
		}
		return err
	})
	c.http.Transport = withToken{anonymous, token}
	c.nodes[0].awaitAnswer(http.MethodGet, "/status", "", http.StatusOK, "node0")
	c.nodes[0].awaitAnswer(http.MethodPost, "/v3/cluster/member/list", "{}", http.StatusOK, "node3")
	kill9(c.nodes[0])
	c.begin(c.nodes[0])
	c.nodes[0].awaitAnswer(http.MethodGet, "/readyz", "", http.StatusServiceUnavailable, "leader")

	// A call that waits for the member to catch up keeps its token.
	waited := make(chan answer, 1)
	go func() {
		a, _ := c.nodes[0].do(http.MethodPost, "/v3/kv/put", `{"key":"YQ=="}`) // it may time out
		waited <- a
	}()
	c.startAll(c.nodes[1:]...)
	if a := <-waited; strings.Contains(a.body, "user name is empty") {
		t.Errorf("a put during the restart: %v", a)
	}
	c.nodes[0].awaitReady()
	serveEverything("restarted")
	c.http.Transport = anonymous
	for _, n := range c.nodes {
		n.awaitAnswer(http.MethodGet, "/key/key", "", http.StatusUnauthorized, "")
	}
}

// A node with keyval's own flags serves no tunnels, like one of an older release. It can still lead and
// follow, but it rules out authentication without certificates.
func TestEtcdFlagsBesideOwnFlags(t *testing.T) {
	t.Parallel()
	c := etcdCluster(t, "bolt", "http", fastEtcd)
	first := c.node()
	first.start()
	line := c.line
	c.line = func(n *node) []string {
		if n == first {
			return line(n)
		}
		return []string{"-id", n.ID, "-haddr", n.HTTP, "-raddr", n.Raft, "-join", first.HTTP, "-heartbeat-timeout=1s", "-election-timeout=1s", n.Dir}
	}
	second := c.node()
	second.start()
	first.addRoot(matrixPassword)
	second.put("a", "1")
	await(t, "a refusal that names the other node", func() error {
		c.makeLeader(first)
		a, err := first.do(http.MethodPost, authEnable, "{}")
		if err == nil && !strings.Contains(a.body, "node1 was not started with etcd's flags") {
			err = errors.New(a.String())
		}
		return err
	})
	c.makeLeader(second)
	first.put("b", "2")
	first.awaitAnswer(http.MethodGet, "/key/a?consistency=linearizable", "", http.StatusOK, "1")
}

// Cilium prepares a single member without TLS, and restarts it with a CA for clients. On the way, the
// member has a certificate that nothing tells it how to verify, and plain HTTP on loopback.
func TestEtcdFlagsSingleMemberTurnsToTLS(t *testing.T) {
	t.Parallel()
	c, ca := etcdCluster(t, "bolt", "http"), newAuthority(t)
	n, local := c.node(), freeAddr(t)
	ca.equip(t, n)
	plain := c.http.Transport
	restart := func(flags ...string) {
		if n.process != nil {
			kill9(n)
		}
		flags = append(flags, "--listen-client-urls=http://"+local+",https://"+n.HTTP, "--advertise-client-urls=https://balancer.example:2379",
			"--cert-file=node.crt", "--key-file=node.key")
		n.flags = flags
		n.start()
	}
	expectLocal := func(status int) {
		t.Helper()
		resp, err := (&http.Client{Transport: plain}).Get("http://" + local + "/status")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // read-only
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != status {
			t.Errorf("without TLS on loopback: got %s %s, want %d", resp.Status, body, status)
		}
	}
	n.start()
	n.addRoot("")

	restart()
	c.http.Transport = overTLS(t)
	n.put("key", "value")
	expectLocal(http.StatusOK)

	restart("--trusted-ca-file=ca.crt")
	n.awaitAnswer(http.MethodGet, "/status", "", http.StatusForbidden, "certificate_required")
	expectLocal(http.StatusOK)

	restart()
	await(t, "authentication", func() error {
		a, err := n.do(http.MethodPost, authEnable, "{}")
		if err == nil && a.status != http.StatusOK && a.status != http.StatusUnauthorized && !strings.Contains(a.body, "user name is empty") {
			err = errors.New(a.String())
		}
		return err
	})
	restart("--trusted-ca-file=ca.crt")
	c.http.Transport = overTLS(t, ca.issueClient(t, "root"))
	n.awaitAnswer(http.MethodGet, "/key/key", "", http.StatusUnauthorized, "") // as in etcd, the name is no login yet
	restart("--trusted-ca-file=ca.crt", "--client-cert-auth")
	c.awaitKey("key", "value", n)
	expectLocal(http.StatusUnauthorized)
}
