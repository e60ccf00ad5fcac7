//go:build long

package program_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client/api"
)

// faultyStores returns keyval with the log stores of the faultystores directory. It is built once.
func faultyStores(t *testing.T) string {
	t.Helper()
	return harness.Build(t, "faultystores", ".", harness.RaceFlag, "./faultystores")
}

// hangingNode adds a node whose log store hangs once the file trigger exists. The node exits when the
// hang has lasted for the given time.
func (c *cluster) hangingNode(t *testing.T, timeout string) (n *node, trigger string) {
	t.Helper()
	n = c.node()
	trigger = filepath.Join(filepath.Dir(n.Dir), "hang")
	n.program = faultyStores(t)
	n.flags = []string{"-stall-timeout=" + timeout, "-log-store=hanging:" + trigger}
	return n, trigger
}

// A leader whose disk hangs reports it and exits, and another is elected. After it restarts, every node
// has all acknowledged writes.
func TestLeaderExitsWhenDiskHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "", fast...)
	hangs, trigger := c.hangingNode(t, "4s")
	hangs.start()
	c.join(hangs)
	c.join(hangs)
	for _, n := range c.nodes {
		n.awaitReady()
	}
	w := startWriting("key", c.nodes...)
	w.awaitMore(t, 20)

	c.makeLeader(hangs)
	write(t, trigger, "")
	await(t, "the leader to say that its log store hangs", func() error {
		a, err := hangs.do(http.MethodGet, "/readyz", "")
		if !hangs.Running() {
			return nil // on a busy machine it may exit before the request
		}
		if err != nil {
			return errors.New(err.Error()) // it may be about to exit
		}
		if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "the log store ") {
			return fmt.Errorf("GET /readyz: %v", a)
		}
		return nil
	})
	if a, err := hangs.do(http.MethodGet, "/healthz", ""); err == nil && a.status != http.StatusOK {
		t.Errorf("GET /healthz: %v", a) // it may have exited meanwhile
	}
	if code := hangs.Code(t); code != 1 {
		t.Errorf("it exited with %d, want 1", code)
	}
	lines := hangs.Stderr.Lines()
	want := "keyval: the log store hangs: StoreLogs did not return within 4s: this node is stopping: check its disk, and restart it"
	if len(lines) == 0 || lines[len(lines)-1] != want {
		t.Errorf("the last line of its output is not %q:\n%s", want, hangs.Tail())
	}
	w.awaitMore(t, 20) // first the writes in flight when the leader exited, then new ones
	if leader := c.leader(); leader == hangs {
		t.Errorf("%s leads and has ended", hangs.ID)
	}
	w.awaitMore(t, 20)
	acked := w.stop()

	if err := os.Remove(trigger); err != nil {
		t.Fatal(err)
	}
	hangs.start()
	hangs.awaitReady()
	hangs.awaitEvents(api.KindSyncFailed, api.KindNodeStopped)
	c.awaitKeys(acked, c.nodes...)
	c.awaitSameState()
}

// By default, a node is not ready while its disk pauses, and continues afterwards.
func TestNodeSurvivesDiskPause(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	c.timeouts = nil
	trigger := filepath.Join(t.TempDir(), "pause")
	n := c.node()
	n.program, n.flags = faultyStores(t), []string{"-log-store=pausing:" + trigger}
	n.start()
	n.awaitReady()
	w := startWriting("key", n)
	w.awaitMore(t, 5)

	write(t, trigger, "")
	await(t, "a write to have hung for 7.5 s", func() error {
		a, err := n.do(http.MethodGet, "/readyz", "")
		if err != nil {
			return err
		}
		_, reason, _ := strings.Cut(a.body, "has not returned for ")
		reason, _, _ = strings.Cut(reason, ",")
		if hung, _ := time.ParseDuration(reason); a.status != http.StatusServiceUnavailable || hung < 7500*time.Millisecond {
			return fmt.Errorf("GET /readyz: %v", a)
		}
		return nil
	})
	for path, want := range map[string]int{"/health": http.StatusServiceUnavailable, "/livez": http.StatusOK, "/healthz": http.StatusOK} {
		if a, err := n.do(http.MethodGet, path, ""); err != nil || a.status != want {
			t.Errorf("GET %s: got %v, %v, want %d", path, a, err, want)
		}
	}
	if err := os.Remove(trigger); err != nil {
		t.Fatal(err)
	}
	n.awaitReady()
	w.awaitMore(t, 5)
	c.awaitKeys(w.stop(), n)
}

// A follower whose disk hangs ends its watches, so that their clients move, and accepts none until the
// disk returns.
func TestHungFollowerEndsWatches(t *testing.T) {
	t.Parallel()
	const cause = "waiting for its disk"
	c := newCluster(t, "")
	c.timeouts = nil
	trigger := filepath.Join(t.TempDir(), "pause")
	leader, n := c.node(), c.node()
	leader.start()
	n.program, n.flags = faultyStores(t), []string{"-log-store=pausing:" + trigger}
	n.start("-join", leader.HTTP, "-nonvoter")
	n.awaitReady()

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var watches sync.WaitGroup
	defer watches.Wait()
	for _, w := range []struct{ method, path, body string }{
		{http.MethodGet, "/watch?key=k", ""},
		{http.MethodPost, "/v3/watch", `{"create_request":{"key":"aw=="}}`},
	} {
		req, err := http.NewRequestWithContext(ctx, w.method, "http://"+n.HTTP+w.path, strings.NewReader(w.body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // it was only read
		watches.Go(func() {
			if events, err := io.ReadAll(resp.Body); !strings.Contains(string(events), cause) {
				t.Errorf("%s ended with %q (%v), want %q", w.path, events, err, cause)
			}
		})
	}
	write(t, trigger, "")
	if err := leader.tryPut("k", "v"); err != nil {
		t.Fatal(err)
	}
	watches.Wait()
	const poll = "/watch?key=k&since=0&wait=1s"
	if a, err := n.do(http.MethodGet, poll, ""); err != nil || a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, cause) {
		t.Errorf("a new watch: got %v, %v, want 503 and %q", a, err, cause)
	}
	if err := os.Remove(trigger); err != nil {
		t.Fatal(err)
	}
	await(t, "a watch to see the write", func() error {
		a, err := n.do(http.MethodGet, poll, "")
		if err == nil && !strings.Contains(a.body, `"put"`) {
			err = fmt.Errorf("GET %s: %v", poll, a)
		}
		return err
	})
}

// A node whose disk hangs during shutdown exits as soon as the hang is detected.
func TestShutdownWithHungDisk(t *testing.T) {
	t.Parallel()
	n, trigger := newCluster(t, "", fast...).hangingNode(t, "4s")
	n.flags = n.flags[1:] // the default timeout, which is minutes
	n.start()
	n.awaitReady()
	write(t, trigger, "")
	put := make(chan error, 1)
	go func() { put <- n.tryPut("never", "acknowledged") }()
	await(t, "a write to hang", func() error {
		_, err := os.Stat(trigger + "-hangs")
		return err
	})
	n.Signal(t, syscall.SIGTERM)
	if code := n.Code(t); code != 1 {
		t.Errorf("it exited with %d, want 1", code)
	}
	if err := <-put; err == nil {
		t.Error("the write that hung was acknowledged")
	}
	if got := n.Stderr.Lines(); len(got) == 0 || !strings.HasPrefix(got[len(got)-1], "keyval: the log store hangs") {
		t.Errorf("the last line of its output does not report the hang:\n%s", n.Tail())
	}
}

// A node also exits if its disk hangs at startup, when it writes its first log entry.
func TestNodeExitsWhenDiskHangsAtStartup(t *testing.T) {
	t.Parallel()
	n, trigger := newCluster(t, "", append([]string{errorsOnly}, fast...)...).hangingNode(t, "3s")
	write(t, trigger, "")
	if err := n.launch(); err != nil {
		t.Fatal(err)
	}
	if code := n.Code(t); code != 1 {
		t.Errorf("it exited with %d, want 1", code)
	}
	lines := n.Stderr.Lines()
	if len(lines) == 0 || !strings.HasPrefix(lines[len(lines)-1], "keyval: the log store hangs: StoreLog did not return within 3s") {
		t.Errorf("the last line of its output does not report the hang:\n%s", n.Tail())
	}
}
