package raftguard

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// noEntry is the type of transport/guard's placeholders.
const noEntry = raft.LogType(0xff)

func isPlaceholder(l *raft.Log) bool { return l.Type == noEntry }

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

// slowNoop is a store that takes a while for a new leader's first entry.
type slowNoop struct{ Store }

func (s slowNoop) StoreLogs(logs []*raft.Log) error {
	if logs[0].Type == raft.LogNoop {
		time.Sleep(300 * time.Millisecond)
	}
	return s.Store.StoreLogs(logs)
}

// Raft starts to replicate before it has stored its first entry as the leader.
func TestLeaderWithEmptyLogSendsSnapshot(t *testing.T) {
	for name, restarts := range map[string]bool{"after the snapshot": false, "after a restart": true} {
		t.Run(name, func(t *testing.T) {
			mended(t, func(l *lab) {
				store := raft.NewInmemStore()
				stores := setup{store: slowNoop{store}, snapshots: raft.NewInmemSnapshotStore()}
				n := l.start("node", stores, "node", "a")
				a := l.peer("a")
				a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost")})
				if !a.snapshot(`["kept"]`) {
					l.Fatal("the snapshot was refused")
				}
				if restarts {
					if err := n.stop(); err != nil {
						l.Fatal(err)
					}
					l.start("node", stores)
				}
				for {
					rpc := <-a.Consumer()
					switch r := rpc.Command.(type) {
					case *raft.RequestPreVoteRequest:
						rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term, Granted: true}, nil)
					case *raft.RequestVoteRequest:
						rpc.Respond(&raft.RequestVoteResponse{Term: r.Term, Granted: true}, nil)
					case *raft.AppendEntriesRequest:
						if slices.ContainsFunc(r.Entries, isPlaceholder) || r.PrevLogEntry > 0 && r.PrevLogTerm == 0 {
							l.Fatalf("the request after entry %d of term %d is made of placeholders", r.PrevLogEntry, r.PrevLogTerm)
						}
						rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, LastLog: 1, Success: IsHeartbeat(r), NoRetryBackoff: true}, nil)
					case *raft.InstallSnapshotRequest:
						if last, _ := store.LastIndex(); last != 0 {
							l.Errorf("the snapshot was sent only once the log had entry %d", last)
						}
						l.isolate("a")
						rpc.Respond(&raft.InstallSnapshotResponse{Term: r.Term, Success: true}, nil)
						return
					}
				}
			})
		})
	}
}

func TestOnlyRaftSeesPlaceholders(t *testing.T) {
	mended(t, func(l *lab) {
		r := l.start("node", setup{}, "node", "a").guarded
		a := l.peer("a")
		a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost", "lost", "lost")})
		if !a.snapshot(`["kept"]`) {
			l.Fatal("the snapshot was refused")
		}
		for index := range r.LastIndex() + 1 {
			if err := r.Log.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
				l.Errorf("entry %d: got %v, want %v", index, err, raft.ErrLogNotFound)
			}
		}
		r.noteCandidate(&raft.RequestPreVoteRequest{RPCHeader: a.header(), Term: 4, LastLogIndex: 2, LastLogTerm: 2})
		if r.last.mayWin("a", r.LastContact()) {
			l.Error("a candidate whose log is older than the snapshot counts as a competitor")
		}
	})
}
