//go:build long

package program_test

import (
	"os"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// keyval-sqlite is keyval with one more log store. Its nodes are killed in turn under writes, and a log
// is migrated to another store and back.
func TestClusterOnSQLite(t *testing.T) {
	if os.Getenv(matrixEnv) != "full" {
		t.Skip("its program takes long to build: " + matrixEnv + "=full")
	}
	t.Parallel()
	program := harness.Build(t, "keyval-sqlite", "../../../keyval-sqlite", harness.RaceFlag, ".")
	c := newCluster(t, "sqlite")
	c.program = program
	first := c.found()
	c.join(first)
	c.join(first)
	w := startWriting("key", c.nodes...)
	for _, n := range c.nodes {
		n.awaitReady()
	}
	for _, n := range c.nodes {
		w.awaitMore(t, 50)
		kill9(n)
		w.awaitMore(t, 20)
		c.oldCommand(program, "log", "verify", n.Dir)
		n.start()
		n.awaitReady()
	}
	acked := w.stop()
	c.awaitKeys(acked, c.nodes...)
	kill9(first)
	for _, store := range []string{"wal", "sqlite"} {
		c.oldCommand(program, "log", "migrate", "-to", store, first.Dir)
		c.oldCommand(program, "log", "migrate", "-prune", first.Dir)
	}
	first.start()
	first.awaitReady()
	c.awaitKeys(acked, c.nodes...)
	c.awaitSameState()
}
