//go:build unix && long

package program_test

import (
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// A node cannot read the files that root writes in its directory, so the commands that write some warn.
func TestRootInAnotherUsersDirectory(t *testing.T) {
	harness.NeedRoot(t)
	t.Parallel()
	n := newCluster(t, "wal").found()
	n.term()
	runQuietly(t, "log", "migrate", "-to=bolt", n.Dir)

	for _, args := range [][]string{{"log", "migrate", "-to=pebble", n.Dir}, {"recover", n.Dir}} {
		unprivileged(t, n.Dir)
		runQuietly(t, "recover", "-dry-run", n.Dir)
		runQuietly(t, "log", "migrate", "-prune", n.Dir)
		run(t, args...).expect(t, 0, "warning", n.Dir, "chown -R 65534")
	}
}
