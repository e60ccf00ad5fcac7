package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A large state is not rewritten for a few entries, and the log still reaches the previous snapshot.
func TestTimedSnapshots(t *testing.T) {
	const worth = 200 // entries
	for name, s := range map[string]setup{
		"by the state":    {state: worth * timedEntryBytes},
		"by the log size": {state: 1 << 30, bytes: worth * timedEntryBytes},
	} {
		t.Run(name, func(t *testing.T) {
			fault(t, func(l *lab) bool {
				s.store, s.snapshots = raft.NewInmemStore(), raft.NewInmemSnapshotStore()
				s.config = func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 10, 40 }
				n := l.start("node", s, "node")
				l.leader(n)
				taken, newest := 0, uint64(0)
				for range 3*worth + worth/2 {
					if err := n.Apply([]byte("v"), 0).Error(); err != nil {
						l.Fatal(err)
					}
					time.Sleep(time.Second / 10)
					if all, _ := s.snapshots.List(); len(all) > 0 && all[0].Index > newest {
						if first, _ := s.store.FirstIndex(); first > newest+1 {
							l.Errorf("the log begins at %d, after the previous snapshot at %d", first, newest)
						}
						taken, newest = taken+1, all[0].Index
					}
				}
				if !l.plain && (taken != 3 || n.guarded.SnapshotThreshold() != worth) {
					l.Errorf("got %d snapshots and the threshold %d, want 3 and %d", taken, n.guarded.SnapshotThreshold(), worth)
				}
				return taken > 3
			})
		})
	}
}
