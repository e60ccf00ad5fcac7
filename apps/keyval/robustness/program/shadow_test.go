//go:build long

package program_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// busyLog makes nodes read their log from the store, and truncate it frequently.
var busyLog = []string{"-log-cache=0", "-snapshot-interval=50ms", "-snapshot-threshold=40", "-trailing-logs=20"}

// awaitShadow waits until the node's candidate store is disabled, or has done enough work.
func (n *node) awaitShadow(what string, enough func(api.Shadow) bool) *api.Shadow {
	n.c.t.Helper()
	var last *api.Shadow
	await(n.c.t, "the shadow log store of "+n.ID+what, func() error {
		s, err := n.status()
		if err != nil {
			return err
		}
		if last = s.Shadow; last == nil {
			return fmt.Errorf("there is none: %+v", s)
		}
		if last.On && !enough(*last) {
			return fmt.Errorf("got %+v", *last)
		}
		return nil
	})
	return last
}

// awaitCompared waits until every node's candidate has been compared. Writes must continue meanwhile,
// because how many share an entry, and how many reads overlap a write, is random.
func (c *cluster) awaitCompared() {
	c.t.Helper()
	for _, n := range c.nodes {
		n.awaitShadow(" to be compared", func(s api.Shadow) bool { return s.Reads >= 20 && s.Writes >= 20 })
	}
}

// settledShadow returns the report on the node's candidate, once that has caught up.
func (n *node) settledShadow() *api.Shadow {
	n.c.t.Helper()
	return n.awaitShadow(" to have done all", func(s api.Shadow) bool { return s.Waiting == 0 })
}

// Each durable store shadows another on every node. It never differs, despite writes, log truncation
// and a killed node.
func TestShadowMatchesCorrectStore(t *testing.T) {
	candidates := map[string]string{"bolt": "wal:segment=1MiB", "wal": "pebble", "pebble": "bolt"}
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, append([]string{"-shadow-log-store=" + candidates[store]}, busyLog...)...)
		w := startWriting("key", c.nodes...)
		w.awaitMore(t, 200)
		dies := c.follower()
		kill9(dies)
		w.awaitMore(t, 200)
		dies.start()
		dies.awaitReady()
		c.awaitCompared()
		acked := w.stop()
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()

		name, _, _ := strings.Cut(candidates[store], ":")
		for _, n := range c.nodes {
			s := n.settledShadow()
			if !s.On || s.Differences != 0 || s.LogStore != name {
				t.Errorf("%s: got %+v", n.ID, *s)
			}
			if l := s.Latency["append"]; l.Primary.Count == 0 || l.Shadow.Count == 0 || l.Shadow.P99 < l.Shadow.P50 || l.Shadow.P50 == 0 {
				t.Errorf("%s: got append latencies %+v", n.ID, l)
			}
		}

		// Without the flag the node runs normally, and does not need the candidate's files.
		n := c.nodes[0]
		c.flags = nil
		kill9(n)
		if err := os.RemoveAll(filepath.Join(n.Dir, "shadow")); err != nil {
			t.Fatal(err)
		}
		n.start()
		n.awaitReady()
		if s := n.mustStatus(); s.Shadow != nil || s.LogStore != store {
			t.Errorf("without the flag: got %+v", s)
		}
		c.awaitKeys(acked, n)
	})
}

// A candidate store that returns wrong data is detected on every node, and its data never
// reaches a client.
func TestShadowDetectsWrongData(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "wal", append([]string{"-shadow-log-store=lying"}, busyLog...)...)
	c.program = faultyStores(t)
	c.found()
	for range 2 {
		c.join(c.nodes[0])
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	w := startWriting("key", c.nodes...)
	w.awaitMore(t, 200)
	kill9(c.leader())
	w.awaitMore(t, 50)
	for _, n := range c.nodes {
		if !n.Running() {
			n.start()
			n.awaitReady()
		}
	}
	for _, n := range c.nodes {
		n.awaitShadow(" to be found out", func(s api.Shadow) bool { return s.Differences > 0 })
	}
	acked := w.stop()
	c.awaitKeys(acked, c.nodes...)
	c.awaitSameState()
	for _, n := range c.nodes {
		s := n.settledShadow()
		if !s.On || s.Differences == 0 || len(s.Examples) == 0 || !strings.Contains(s.Examples[0], "term") {
			t.Errorf("%s: got %+v", n.ID, *s)
		}
		if !strings.Contains(n.Stderr.String(), "the shadow log store differs") {
			t.Errorf("%s logged nothing of it:\n%s", n.ID, n.Tail())
		}
	}
}

// A candidate that cannot be opened is reported, and does not affect the node.
func TestShadowOpenFailureDoesNotAffectNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "bolt", "-shadow-log-store=wal")
	n := c.found()
	n.put("user1", "batman")
	kill9(n)
	dir := filepath.Join(n.Dir, "shadow")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	write(t, dir, "a file")
	n.start()
	c.awaitKey("user1", "batman", n)
	n.put("user2", "robin")
	await(t, "the node to tell that there is no candidate", func() error {
		if s := n.mustStatus().Shadow; s == nil || s.On || !strings.Contains(s.Reason, "it does not open") {
			return fmt.Errorf("got %+v", s)
		}
		return nil
	})
	if code := n.term(); code != 0 {
		t.Errorf("it exited with %d:\n%s", code, n.Tail())
	}
}

// A setting that only the candidate can validate is rejected as a usage error.
func TestShadowRejectsInvalidSetting(t *testing.T) {
	t.Parallel()
	addr, _ := freeEverywhere(t)
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	runIn(t, dir, errorsOnly, "-haddr=localhost:"+port, "-raddr="+freeAddr(t), "-shadow-log-store=wal:segmnt=1MiB", "./data").
		expect(t, 2, "-shadow-log-store=wal", "segmnt")
	if left := tree(t, filepath.Join(dir, "data")); len(left) != 0 {
		t.Errorf("it left %v", left)
	}
}
