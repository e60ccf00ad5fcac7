package program_test

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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
		c.nodes[0].put("large", strings.Repeat("x", 200_000))
		awaitCut(t, c.nodes[0].mustStatus().AppliedIndex, c.nodes[0])
		acked := w.stop()
		acked["large"] = strings.Repeat("x", 200_000)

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
			if !strings.Contains(n.Stderr.String(), "restored from snapshot") {
				t.Errorf("%s did not start from a snapshot:\n%s", n.ID, n.Tail())
			}
		}
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
	})
}

// awaitSnapshot waits until the node has a complete snapshot. An incomplete one has a different suffix.
func awaitSnapshot(t *testing.T, n *node) {
	t.Helper()
	await(t, "a snapshot of "+n.ID, func() error {
		found, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*[0-9]", "meta.json"))
		if err == nil && len(found) == 0 {
			err = fs.ErrNotExist
		}
		return err
	})
}

// logStart matches the first index of a node's log, which Raft reports before each truncation.
var logStart = regexp.MustCompile(`msg="compacting logs" from=raft from=(\d+)`)

// awaitCut waits until the nodes' logs begin after index. Writes must continue meanwhile. A snapshot
// alone does not show this, because a leader keeps the entries that its followers still need.
func awaitCut(t *testing.T, index uint64, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		await(t, "the log of "+n.ID+" to be truncated", func() error {
			for _, match := range logStart.FindAllStringSubmatch(n.Stderr.String(), -1) {
				if first, err := strconv.ParseUint(match[1], 10, 64); err != nil || first > index {
					return err
				}
			}
			return fmt.Errorf("it may still have entry %d", index)
		})
	}
}

// awaitInstalled waits until the node logs that it has installed a snapshot, which happens after its
// keys are visible.
func (n *node) awaitInstalled() {
	n.c.t.Helper()
	await(n.c.t, n.ID+" to be sent a snapshot", func() error {
		if !strings.Contains(n.Stderr.String(), "Installed remote snapshot") {
			return errors.New(n.Tail())
		}
		return nil
	})
}
