package raftguard

import (
	"errors"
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

// A node that restarts after each snapshot never learns the size of its older entries.
func TestLogStaysBoundedAcrossRestarts(t *testing.T) {
	mended(t, func(l *lab) {
		const entries, trailing = 50, 10
		s := setup{
			state: 1 << 30, store: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore(),
			config: func(c *raft.Config) { c.TrailingLogs = trailing },
		}
		for voters, previous := []string{"node"}, uint64(0); previous < 3*entries; voters = nil {
			n := l.start("node", s, voters...)
			l.leader(n)
			for range entries {
				if err := n.Apply([]byte("v"), 0).Error(); err != nil {
					l.Fatal(err)
				}
			}
			if err := errors.Join(n.Snapshot().Error(), n.stop()); err != nil {
				l.Fatal(err)
			}
			if first, _ := s.store.FirstIndex(); first > previous+1 || first+trailing < previous {
				l.Fatalf("the log begins at %d, want shortly before the previous snapshot at %d", first, previous)
			}
			previous = n.LastIndex()
		}
	})
}

// noSpaceForSnapshots is a store that cannot create snapshots.
type noSpaceForSnapshots struct{ raft.SnapshotStore }

func (noSpaceForSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, errors.New("the disk is full")
}

// A large state must not delay the warning about snapshots that are due by size, and fail.
func TestTimedSnapshotIsOverdueWithLargeLog(t *testing.T) {
	mended(t, func(l *lab) {
		n := l.leader(l.start("node", setup{
			state: 1 << 30, bytes: 100 * timedEntryBytes, snapshots: noSpaceForSnapshots{raft.NewInmemSnapshotStore()},
			config: func(c *raft.Config) { c.SnapshotInterval, c.SnapshotThreshold = time.Second, 10 },
		}, "node"))
		for _, want := range []uint64{100, 10} {
			if err := n.Apply(make([]byte, 60*timedEntryBytes), 0).Error(); err != nil {
				l.Fatal(err)
			}
			if time.Sleep(time.Second); n.guarded.SnapshotThreshold() != want {
				l.Errorf("got the threshold %d, want %d", n.guarded.SnapshotThreshold(), want)
			}
		}
	})
}

func TestConfiguredTimedSnapshotsIgnoreTheState(t *testing.T) {
	r := &Raft{config: Config{StateBytes: func() uint64 { return 1 << 30 }}}
	if got := r.scaledThreshold(); got != 0 {
		t.Errorf("got %d entries, want 0", got)
	}
}

// The entries for which a large state has waited stay until the next snapshot, although it has shrunk.
func TestTimedSnapshotOfShrunkState(t *testing.T) {
	mended(t, func(l *lab) {
		const trailing = 10
		s := setup{
			state: 1 << 30, store: raft.NewInmemStore(),
			config: func(c *raft.Config) {
				c.SnapshotInterval, c.SnapshotThreshold, c.TrailingLogs = time.Second, 10, trailing
			},
		}
		n := l.leader(l.start("node", s, "node"))
		write := func() (first uint64) {
			for range 50 {
				if err := n.Apply([]byte("v"), 0).Error(); err != nil {
					l.Fatal(err)
				}
			}
			n.freed.Store(s.state)
			time.Sleep(5 * time.Second)
			first, _ = s.store.FirstIndex()
			return first
		}
		if first := write(); first != 1 {
			l.Errorf("after the first snapshot, the log begins at %d, want 1", first)
		}
		if first := write(); n.LastIndex()-first > 2*trailing {
			l.Errorf("after the second, it has the entries %d to %d, want about %d", first, n.LastIndex(), trailing)
		}
	})
}
