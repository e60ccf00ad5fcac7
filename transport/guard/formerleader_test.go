package guard

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowLog delays reads of an entry while the node is leader, which stalls replication.
type slowLog struct {
	raft.LogStore
	slow   *atomic.Uint64 // its index
	leader *atomic.Pointer[node]
	resume chan struct{}
}

func (s slowLog) GetLog(index uint64, l *raft.Log) error {
	if n := s.leader.Load(); n != nil && index == s.slow.Load() && n.State() == raft.Leader {
		<-s.resume
	}
	return s.LogStore.GetLog(index, l)
}

// follower grants every vote and accepts every entry.
type follower struct {
	mu   sync.Mutex
	took []*raft.AppendEntriesRequest
}

func (f *follower) answer(rpc raft.RPC) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch r := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		rpc.Respond(&raft.RequestPreVoteResponse{Term: r.Term, Granted: true}, nil)
	case *raft.RequestVoteRequest:
		rpc.Respond(&raft.RequestVoteResponse{Term: r.Term, Granted: true}, nil)
	case *raft.AppendEntriesRequest:
		f.took = append(f.took, r)
		rpc.Respond(&raft.AppendEntriesResponse{Term: r.Term, Success: true}, nil)
	}
}

// A leader is deposed while it reads an entry for a follower, and reads the entry that the next leader
// has stored at that index.
func TestFormerLeader(t *testing.T) {
	fault(t, receiver, func(l *lab) bool {
		slow := slowLog{slow: new(atomic.Uint64), leader: new(atomic.Pointer[node]), resume: make(chan struct{})}
		n := l.start(setup{log: func(s raft.LogStore) raft.LogStore { slow.LogStore = s; return slow }}, "a", "b")
		f := new(follower)
		l.peer("a", f.answer)
		b := l.peer("b", new(follower).answer)
		for n.State() != raft.Leader {
			time.Sleep(time.Millisecond)
		}
		soon()
		term, index := n.CurrentTerm(), n.LastIndex()+1
		slow.slow.Store(index)
		slow.leader.Store(n)
		n.Apply([]byte("old"), 0)
		soon()
		next := raft.AppendEntriesRequest{Term: term + 1, PrevLogEntry: index - 1, PrevLogTerm: term, Entries: entries(term+1, index, "new")}
		if !b.append(next) {
			l.Fatal("the next leader's entry was refused")
		}
		close(slow.resume)
		soon()

		f.mu.Lock()
		defer f.mu.Unlock()
		for _, request := range f.took {
			for _, entry := range request.Entries {
				if entry.Term > request.Term {
					return true
				}
			}
		}
		return false
	})
}
