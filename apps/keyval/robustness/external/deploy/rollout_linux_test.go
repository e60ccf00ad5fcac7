//go:build long

package deploy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// The nodes of the StatefulSet remain one cluster and lose no acknowledged write, whatever Kubernetes
// does with them. Then they are secured.
func TestOpenCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, read(t, "open"))
	c.apply()
	w := c.startWriting()
	c.update()
	w.awaitSame("a rolled update")
	c.replace(0, c.newHost(), true)
	w.awaitSame("the loss of the founder's volume")
	c.scatter()
	w.awaitSame("new addresses for all")
	w.check()

	r := &reader{c: c, dir: t.TempDir()}
	r.follow("Secure an open cluster")
	r.follow("Renew the join token")
	c.m = read(t, "secured")
	c.trust()
	c.replace(1, c.newHost(), true)
	w.check()
	if now := c.members(); now != w.cluster {
		t.Errorf("the secured cluster is %s, before it was %s", now, w.cluster)
	}
}

// The commands in docs/kubernetes.md work as described.
func TestPage(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	harness.NeedProgram(t, "age")
	c := newCluster(t, read(t, "testdata/metrics"))
	r := &reader{c: c, dir: t.TempDir(), backup: read(t, "backup-secured").backup}
	r.follow("Install")
	r.follow("Log in")
	c.trust()
	c.checkPodNames()
	c.checkMetrics()
	w := c.startWriting()
	for _, heading := range []string{"Connect applications", "Back up", "Upgrade", "Scale", "Replace a volume"} {
		r.follow(heading)
		w.awaitSame(heading)
	}
	r.checkBackups()

	r.repair = repairPod(t)
	r.repair.Spec.Containers[0].Image = imageName
	if err := r.run("kubectl exec keyval-0 -- keyval members remove keyval-2"); err != nil {
		t.Fatal(err)
	}
	if err := c.running()[2].terminate(); err != nil { // it would exit by itself
		t.Fatal(err)
	}
	r.follow("Rejoin a node")
	w.awaitSame("a rejoin")
	c.scatter()
	w.awaitSame("new addresses for all")
	w.check()

	r.checkArchive(func() { // the survivor misses a write
		if err := errors.Join(c.running()[2].terminate(), r.run("kubectl exec keyval-0 -- keyval put written/last value")); err != nil {
			t.Fatal(err)
		}
	})
	for _, p := range c.running()[:2] {
		if err := p.terminate(); err != nil {
			t.Fatal(err)
		}
		c.empty(p)
	}
	r.repair.Spec.Containers[0].Args[0] = "recover"
	r.follow("Recover from one volume")
	w.check()
	if !strings.Contains(r.repaired, "keyval archive list /bucket/prod") {
		t.Errorf("the recovery does not name the archive:\n%s", r.repaired)
	}
	w.keys = append(w.keys, "written/last")
	r.follow("Restore from the archive")
	w.check()

	lost := c.running()
	if err := c.scale(0); err != nil {
		t.Fatal(err)
	}
	for _, p := range lost {
		c.empty(p)
	}
	r.follow("Rebuild a lost cluster")
	r.follow("Restore from the archive")
	w.check()
}

// The runbooks still work once the secret of the installation no longer does.
func TestPageAfterRotation(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	c := newCluster(t, read(t, "secured"))
	r := &reader{c: c, dir: t.TempDir()}
	r.save("root.password", "correct horse battery staple")
	for _, heading := range []string{"Install", "Log in", "Replace the CA", "Log in with a new CA", "Renew the join token", "Replace a volume"} {
		r.follow(heading)
	}
	r.must("kubectl exec keyval-0 -- keyval put color green")
	r.must("kubectl exec keyval-0 -- keyval backup - > today.backup")
	const restore = "kubectl exec -i keyval-0 -- keyval restore -access -no-save - < today.backup"
	r.must(restore)
	r.follow("Renew the join token")
	r.follow("Replace a volume")

	lost := c.running()
	if err := c.scale(0); err != nil {
		t.Fatal(err)
	}
	for _, p := range lost {
		c.empty(p)
	}
	r.must("keyval token new > join.token")
	r.follow("Rebuild a lost cluster")
	r.must(restore)
	r.follow("Log in with a new CA")
	r.follow("Replace a volume")
	if got := r.must("kubectl exec keyval-0 -- keyval get color"); !strings.Contains(got, "green") {
		t.Errorf("got %q, want green", got)
	}
}

// checkPodNames checks that a pod's certificate is valid for each name that resolves to it.
func (c *cluster) checkPodNames() {
	c.t.Helper()
	resp, err := c.http.Get("https://" + c.hostOf(c.running()[1]) + ":11000/readyz")
	if err != nil {
		c.t.Fatal(err)
	}
	_ = resp.Body.Close() // read-only
	name := "keyval-1"
	for _, part := range []string{"keyval-peers", namespace, "svc", "cluster.local"} {
		name += "." + part
		if err := resp.TLS.PeerCertificates[0].VerifyHostname(name); err != nil {
			c.t.Error(err)
		}
	}
}

// checkMetrics finds a node as Prometheus does.
func (c *cluster) checkMetrics() {
	c.t.Helper()
	says := c.m.set.Spec.Template.Annotations
	to := &http.Transport{DialContext: (&net.Dialer{Control: c.net.control}).DialContext}
	defer to.CloseIdleConnections()
	client := &http.Client{Transport: to, Timeout: patience}
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		resp, err := client.Get("http://" + c.running()[0].ip.String() + ":" + says["prometheus.io/port"] + says["prometheus.io/path"])
		if err != nil {
			c.t.Fatal(err)
		}
		metrics, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close() // read-only
		if err == nil && strings.Contains(string(metrics), "keyval_has_leader 1") {
			return
		}
		if err != nil || time.Since(begun) > patience {
			c.t.Fatalf("got the metrics %.500s, %v, want keyval_has_leader 1", metrics, err)
		}
	}
}

// apply creates the pods, unless they exist.
func (c *cluster) apply() {
	c.t.Helper()
	if len(c.running()) > 0 {
		return
	}
	for i := range int(*c.m.set.Spec.Replicas) { // in parallel, as podManagementPolicy specifies
		c.start(i, c.newHost())
	}
	c.awaitReady(c.running()...)
}

// update replaces one pod after the other.
func (c *cluster) update() {
	c.t.Helper()
	for i := range slices.Backward(c.running()) {
		c.replace(i, c.newHost(), false)
	}
}

// replace deletes a pod, and optionally its volume, and creates another.
func (c *cluster) replace(ordinal int, host byte, lost bool) {
	c.t.Helper()
	p := c.running()[ordinal]
	if err := p.terminate(); err != nil {
		c.t.Fatalf("%s: %v", p.name, err)
	}
	c.remove(p)
	if lost {
		c.empty(p)
	}
	c.awaitReady(c.start(ordinal, host))
}

// scatter kills all pods. Each restarts at another's address, and one has lost its volume.
func (c *cluster) scatter() {
	c.t.Helper()
	before := c.running()
	for _, p := range before {
		c.remove(p)
	}
	c.empty(before[1])
	for i := range before {
		c.start(i, before[(i+1)%len(before)].ip.To4()[3])
	}
	c.awaitReady(c.running()...)
}

// empty deletes the volumes of a pod.
func (c *cluster) empty(p *pod) {
	c.t.Helper()
	for _, claim := range c.m.set.Spec.VolumeClaimTemplates {
		if err := os.RemoveAll(c.volume(claim.Name + "-" + p.name)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// trust makes the test's clients log in, and verify that a node's certificate names the service, as
// curl does.
func (c *cluster) trust() {
	c.t.Helper()
	first := c.running()[0]
	token, err := first.exec(context.Background(), "", "keyval", "token", "add", "tests")
	if err != nil {
		c.t.Fatal(err)
	}
	authority, err := first.exec(context.Background(), "", "keyval", "cert", "ca", "/var/lib/keyval/node")
	if err != nil {
		c.t.Fatal(err)
	}
	_, c.token, _ = strings.Cut(strings.TrimSpace(token), ".")
	c.scheme = "https"
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM([]byte(authority))
	c.http.CloseIdleConnections()
	c.http.Transport = &http.Transport{DialContext: c.dial, TLSClientConfig: &tls.Config{RootCAs: trusted, MinVersion: tls.VersionTLS12}}
}

// A writer writes a sequence of keys through the service, and retries failed writes.
type writer struct {
	c       *cluster
	cluster string // the cluster's ID
	end     context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	keys    []string // acknowledged keys
	again   int
	longest time.Duration
}

func (c *cluster) startWriting() *writer {
	ctx, end := context.WithCancel(context.Background())
	w := &writer{c: c, cluster: c.members(), end: end}
	c.t.Cleanup(func() { w.stop() })
	for client := range 2 {
		w.running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				w.write(ctx, fmt.Sprintf("written/%d/%d", client, i))
				time.Sleep(50 * time.Millisecond / c.speed.probes) // leave CPU for the nodes
			}
		})
	}
	return w
}

func (w *writer) write(ctx context.Context, key string) {
	for begun := time.Now(); ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		_, err := w.c.ask(http.MethodPut, service, "/key/"+key, "value")
		w.mu.Lock()
		if err == nil {
			w.keys = append(w.keys, key)
			w.longest = max(w.longest, time.Since(begun))
		} else {
			w.again++
		}
		w.mu.Unlock()
		if err == nil {
			return
		}
	}
}

func (w *writer) acked() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.keys)
}

// awaitSame waits until clients can write to the same cluster as before.
func (w *writer) awaitSame(after string) {
	w.c.t.Helper()
	want := len(w.acked()) + 10
	harness.Await(w.c.t, "writes after "+after, func() error {
		if got := len(w.acked()); got < want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
	if now := w.c.members(); now != w.cluster {
		w.c.t.Fatalf("after %s the cluster is %s, and was %s", after, now, w.cluster)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.c.t.Logf("%s: %d writes so far; in this step, %d were sent again, and the longest took %v", after, len(w.keys), w.again, w.longest)
	w.again, w.longest = 0, 0
}

// check stops the writer, and verifies that each node has all acknowledged writes.
func (w *writer) check() {
	w.c.t.Helper()
	acked := w.stop()
	for _, p := range w.c.running() {
		has := w.c.keys(w.c.hostOf(p))
		for _, key := range acked {
			if !has[key] {
				w.c.t.Fatalf("%s lacks %s, which was acknowledged", p.name, key)
			}
		}
	}
}

func (w *writer) stop() []string {
	w.end()
	w.running.Wait()
	return w.acked()
}

// keys returns all keys of a node.
func (c *cluster) keys(host string) map[string]bool {
	c.t.Helper()
	all := map[string]bool{}
	for begun, cursor := time.Now(), ""; ; {
		answer, err := c.ask(http.MethodGet, host, "/keys?prefix=written/&consistency=linearizable"+cursor, "")
		var page struct {
			Items  []struct{ Key string }
			Cursor string
		}
		if err == nil {
			err = json.Unmarshal([]byte(answer), &page)
		}
		if err != nil {
			if time.Since(begun) > patience {
				c.t.Fatal(err)
			}
			time.Sleep(50 * time.Millisecond) // there may briefly be no leader
			continue
		}
		for _, i := range page.Items {
			all[i.Key] = true
		}
		if page.Cursor == "" {
			return all
		}
		cursor = "&cursor=" + url.QueryEscape(page.Cursor)
	}
}
