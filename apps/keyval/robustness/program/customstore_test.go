//go:build long

package program_test

import (
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// buildExample builds the program of an example, in its workspace.
func buildExample(t *testing.T, example string) string {
	t.Helper()
	return harness.Build(t, example, "../../../../examples/"+example, harness.RaceFlag, ".")
}

// A node with a third-party log store behaves like any other: it leads, dies with kill -9,
// restarts and catches up.
func TestClusterMixesCustomLogStore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	custom := c.node("-log-store=mine")
	custom.program = buildExample(t, "custom-backend")
	custom.start()
	for _, store := range []string{"bolt", "wal", "pebble"} {
		c.join(custom, "-log-store="+store)
	}
	stores := map[string]string{"node0": "mine", "node1": "bolt", "node2": "wal", "node3": "pebble"}
	for _, m := range c.members(c.nodes...).Members {
		if m.LogStore != stores[m.ID] {
			t.Errorf("%s has the log store %q, want %q", m.ID, m.LogStore, stores[m.ID])
		}
	}
	w := startWriting("key", c.nodes...)
	w.awaitMore(t, 20)
	for _, choose := range []func() *node{func() *node { return custom }, c.leader} {
		lost := choose()
		kill9(lost)
		w.awaitMore(t, 20)
		lost.start()
		lost.awaitReady()
	}
	c.awaitKeys(w.stop(), c.nodes...)
	c.members(c.nodes...)
	c.awaitSameState()
}

func TestStoreThatDropsExtensionsIsToldSo(t *testing.T) {
	t.Parallel()
	n := newCluster(t, "").node("-log-store=forgetful")
	n.program = faultyStores(t)
	for range 2 {
		if n.tryStart() == nil {
			t.Fatal("the node has started")
		}
		if code, said := n.Code(t), n.Stderr.String(); code == 0 || !strings.Contains(said, "does not keep the Extensions") || strings.Contains(said, "damaged") {
			t.Fatalf("got exit code %d, want a failure that names the Extensions:\n%s", code, said)
		}
	}
	for range 2 {
		n.start("-log-guard=off")
		n.awaitReady()
		kill9(n)
	}
}
