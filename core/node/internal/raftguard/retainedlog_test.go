package raftguard

import (
	"bytes"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// firstAfterSnapshot writes 100 entries of 1 KiB while a member needs those after the 10th. It takes a
// snapshot, and returns where the log then begins.
func firstAfterSnapshot(l *lab, s setup) uint64 {
	s.store, s.config = raft.NewInmemStore(), func(c *raft.Config) { c.TrailingLogs = 5 }
	s.positions = func() map[raft.ServerID]uint64 { return map[raft.ServerID]uint64{"slow": 10} }
	n := l.start("node", s, "node")
	l.leader(n)
	for range 100 {
		if err := n.Apply(bytes.Repeat([]byte("v"), 1<<10), 0).Error(); err != nil {
			l.Fatal(err)
		}
	}
	if err := n.Raft.Snapshot().Error(); err != nil {
		l.Fatal(err)
	}
	first, err := s.store.FirstIndex()
	if err != nil {
		l.Fatal(err)
	}
	return first
}

func TestLeaderRetainsLogForFollower(t *testing.T) {
	fault(t, func(l *lab) bool { return firstAfterSnapshot(l, setup{}) != 10 })
}

// busySnapshots is a snapshot store that calls meanwhile when a snapshot has begun.
type busySnapshots struct {
	raft.SnapshotStore
	meanwhile func()
}

func (s busySnapshots) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, t raft.Transport) (raft.SnapshotSink, error) {
	s.meanwhile()
	return s.SnapshotStore.Create(v, index, term, c, at, t)
}

// More than the trailing entries are written during a snapshot. Its last entry stays in the log.
func TestLastEntryOfASnapshotIsKept(t *testing.T) {
	fault(t, func(l *lab) bool {
		var n *node
		write := func() {
			for range 10 {
				if err := n.Apply([]byte("v"), 0).Error(); err != nil {
					l.Error(err)
				}
			}
		}
		store := raft.NewInmemStore()
		n = l.start("node", setup{
			store: store, snapshots: busySnapshots{raft.NewInmemSnapshotStore(), write},
			config: func(c *raft.Config) { c.TrailingLogs = 5 },
		}, "node")
		l.leader(n)
		write()
		index := n.LastIndex()
		if err := n.Raft.Snapshot().Error(); err != nil {
			l.Fatal(err)
		}
		first, _ := store.FirstIndex()
		return first != index
	})
}

// claimedSize is a snapshot store whose snapshots claim to have that size.
type claimedSize struct {
	raft.SnapshotStore
	size int64
}

func (s claimedSize) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	for i, meta := range all {
		claimed := *meta
		claimed.Size, all[i] = s.size, &claimed
	}
	return all, err
}

func TestRetainedLogIsBounded(t *testing.T) {
	for snapshot, want := range map[int64]bool{60 << 10: false, 90 << 10: true} {
		synctest.Test(t, func(t *testing.T) {
			l := newLab(t, false)
			first := firstAfterSnapshot(l, setup{bytes: 16 << 10, snapshots: claimedSize{raft.NewInmemSnapshotStore(), snapshot}})
			if kept := first == 10; kept != want {
				t.Errorf("with a snapshot of %d bytes, the log begins at %d; want it kept: %t", snapshot, first, want)
			}
		})
	}
}

// Entries from before the node's start have no marks, but still count.
func TestEstimatedLogBytes(t *testing.T) {
	const size = 100_000
	r := &Raft{Log: raft.NewInmemStore()}
	for index := uint64(1); index <= 200; index++ {
		entry := &raft.Log{Index: index, Data: make([]byte, size)}
		if err := r.Log.StoreLog(entry); err != nil {
			t.Fatal(err)
		}
		if index > 100 {
			r.size.add([]*raft.Log{entry})
		}
	}
	for _, test := range []struct{ after, upTo, entries uint64 }{
		{0, 50, 50}, {90, 125, 35}, {103, 107, 4}, {150, 300, 50}, {199, 200, 1}, {200, 200, 0}, {160, 20, 0},
	} {
		if got, want := r.LogBytes(test.after, test.upTo), test.entries*(size+entryBytes); got != want {
			t.Errorf("LogBytes(%d, %d) = %d, want %d", test.after, test.upTo, got, want)
		}
	}
}
