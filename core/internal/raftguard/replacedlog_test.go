package raftguard

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A deposed leader has entries that no other node has, and is sent a snapshot that replaces them. It
// would send them to others if it became the leader again.
func TestSnapshotReplacesLog(t *testing.T) {
	fault(t, func(l *lab) bool {
		store := raft.NewInmemStore()
		l.start("node", setup{store: store}, "node", "a")
		a := l.peer("a")
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost", "lost", "lost")})
		if !a.snapshot(`["kept"]`) {
			l.Fatal("the snapshot was refused")
		}
		return store.GetLog(2, new(raft.Log)) == nil
	})
}

// contiguous is a store that, like raft-wal, rejects entries that leave a gap.
type contiguous struct{ Store }

func (contiguous) IsMonotonic() bool { return true }

func (s contiguous) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s contiguous) StoreLogs(logs []*raft.Log) error {
	if last, err := s.LastIndex(); err != nil || last > 0 && logs[0].Index != last+1 {
		return errors.Join(err, fmt.Errorf("entry %d does not follow %d", logs[0].Index, last))
	}
	return s.Store.StoreLogs(logs)
}

// hashicorp/raft drops the log of such a store, but assumes that it still has the entries after the
// snapshot.
func TestEntriesAfterSnapshotThatReplacedLog(t *testing.T) {
	fault(t, func(l *lab) bool {
		l.start("node", setup{store: contiguous{raft.NewInmemStore()}}, "node", "a")
		a := l.peer("a")
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost", "lost", "lost")})
		if !a.snapshot(`["kept"]`) {
			l.Fatal("the snapshot was refused")
		}
		return !a.append(raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 3, PrevLogTerm: 3, Entries: entries(3, 4, "new")})
	})
}

// counted counts the snapshots that were begun.
type counted struct {
	raft.SnapshotStore
	begun atomic.Int32
}

func (c *counted) Create(v raft.SnapshotVersion, index, term uint64, members raft.Configuration, at uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	c.begun.Add(1)
	return c.SnapshotStore.Create(v, index, term, members, at, trans)
}

// A node that was sent a snapshot has no log, and there are no writes.
func TestSnapshotWithoutNewEntries(t *testing.T) {
	fault(t, func(l *lab) bool {
		snapshots := &counted{SnapshotStore: raft.NewInmemSnapshotStore()}
		l.start("node", setup{
			store: contiguous{raft.NewInmemStore()}, snapshots: snapshots,
			config: func(c *raft.Config) { c.SnapshotInterval = time.Second },
		}, "node", "a")
		if !l.peer("a").snapshot(`["kept"]`) {
			l.Fatal("the snapshot was refused")
		}
		time.Sleep(time.Minute)
		return snapshots.begun.Load() > 1
	})
}
