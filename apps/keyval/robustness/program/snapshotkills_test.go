//go:build long

package program_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/logstore"
)

// A node that installed a snapshot, and was killed before it truncated its log, restarts with a log
// that ends before the snapshot.
func TestNodeSurvivesKillBeforeLogTruncation(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, eager...)
		lags := c.follower()
		termBefore := lags.mustStatus().Term
		kill9(lags)
		rest := others(c.nodes, lags)
		w := startWriting("key", rest...)
		w.awaitMore(t, 300)
		acked := w.stop()
		sender := rest[0]
		c.awaitKeys(acked, sender)
		awaitSnapshot(t, sender)
		kill9(sender)

		name, term := newestSnapshot(t, sender)
		if term > termBefore { // Raft takes the sender's term before its snapshot
			raiseTerm(t, store, lags, term)
		}
		sent := filepath.Join("snapshots", name)
		if err := os.CopyFS(filepath.Join(lags.Dir, sent), os.DirFS(filepath.Join(sender.Dir, sent))); err != nil {
			t.Fatal(err)
		}
		c.startAll(lags, sender)
		c.awaitKeys(acked, c.nodes...)
		c.nodes[0].put("after", "all")
		c.awaitKey("after", "all", c.nodes...)
		kill9(lags)
		lags.start()
		c.awaitKey("after", "all", lags)
		c.awaitSameState()
	})
}

// raiseTerm gives a stopped node at least the given term.
func raiseTerm(t *testing.T, store string, n *node, term uint64) {
	t.Helper()
	inLog(t, store, filepath.Join(n.Dir, "log"), func(s logstore.Store) {
		own, err := s.GetUint64([]byte("CurrentTerm"))
		if err == nil {
			err = s.SetUint64([]byte("CurrentTerm"), max(own, term))
		}
		if err != nil {
			t.Fatal(err)
		}
	})
}

// newestSnapshot returns the name and the term of the node's newest snapshot. Names consist of term, index and time.
func newestSnapshot(t *testing.T, n *node) (name string, term uint64) {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*", "meta.json"))
	if err != nil {
		t.Fatal(err)
	}
	var newest [3]uint64
	for _, meta := range found {
		var s [3]uint64
		base := filepath.Base(filepath.Dir(meta))
		if _, err := fmt.Sscanf(base, "%d-%d-%d", &s[0], &s[1], &s[2]); err != nil {
			t.Fatalf("the snapshot %s: %v", base, err)
		}
		if filepath.Ext(base) == "" && slices.Compare(s[:], newest[:]) > 0 {
			name, newest = base, s
		}
	}
	if name == "" {
		t.Fatalf("%s has no snapshot", n.ID)
	}
	return name, newest[0]
}

// A node is killed while snapshots are taken and installed under writes.
func TestNodesSurviveKillsDuringSnapshots(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, eager...)
		acked := make(map[string]string)
		for round := range 3 {
			w := startWriting(fmt.Sprint("round", round), c.nodes...)
			away := c.nodes[round]
			kill9(away)
			w.awaitMore(t, 150)
			away.start() // too far behind for the log: it is sent a snapshot
			w.awaitMore(t, 20)
			kill9(c.nodes...)
			maps.Copy(acked, w.stop())
			c.startAll(c.nodes...)
			c.leader()
			c.awaitKeys(acked, c.nodes...)
		}
		c.awaitSameState()
	})
}
