package process_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// frequentSnapshots are settings that take snapshots frequently and keep few log entries.
var frequentSnapshots = []string{"-snapshot-interval=50ms", "-snapshot-threshold=50", "-trailing-logs=5"}

// eager are the same settings with fast elections.
var eager = slices.Concat(frequentSnapshots, fast)

func TestNewAndRestartedNodesCatchUpFromSnapshots(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store, eager...)
		c.found()
		w := startWriting("key", c.nodes[0])
		w.awaitMore(t, 300)
		acked := w.stop()
		c.nodes[0].put("large", strings.Repeat("x", 200_000))
		acked["large"] = strings.Repeat("x", 200_000)
		awaitCut(t, c.nodes[0])

		fresh := c.join(c.nodes[0])
		c.awaitKeys(acked, fresh)
		fresh.awaitInstalled()
		fresh.awaitEvents(api.KindSnapshotInstalled)
		c.join(c.nodes[0])
		c.members(c.nodes...)

		// The log no longer reaches back to the beginning.
		for _, n := range c.nodes {
			awaitSnapshot(t, n)
		}
		kill9(c.nodes...)
		c.startAll(c.nodes...)
		for _, n := range c.nodes {
			if !strings.Contains(n.stderr.String(), "restored from snapshot") {
				t.Errorf("%s did not start from a snapshot:\n%s", n.id, n.tail())
			}
		}
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
	})
}

// awaitSnapshot waits until the node has a complete snapshot. An incomplete one has a different suffix.
func awaitSnapshot(t *testing.T, n *node) {
	t.Helper()
	await(t, "a snapshot of "+n.id, func() error {
		found, err := filepath.Glob(filepath.Join(n.dir, "snapshots", "*[0-9]", "meta.json"))
		if err == nil && len(found) == 0 {
			err = fs.ErrNotExist
		}
		return err
	})
}

// awaitCut waits until the start of the node's log has been truncated after a snapshot. Writes must
// continue meanwhile.
func awaitCut(t *testing.T, n *node) {
	t.Helper()
	await(t, "a snapshot of "+n.id, func() error {
		log := n.stderr.String()
		_, after, _ := strings.Cut(log, "compacting logs")
		if !strings.Contains(after, "snapshot complete") && !strings.Contains(log, "Installed remote snapshot") {
			return errors.New("it has its whole log")
		}
		return nil
	})
}

// awaitInstalled waits until the node logs that it has installed a snapshot, which happens after its
// keys are visible.
func (n *node) awaitInstalled() {
	n.c.t.Helper()
	await(n.c.t, n.id+" to be sent a snapshot", func() error {
		if !strings.Contains(n.stderr.String(), "Installed remote snapshot") {
			return errors.New(n.tail())
		}
		return nil
	})
}
