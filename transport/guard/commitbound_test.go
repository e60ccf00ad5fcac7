package guard

import (
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

// A deposed leader returns with an entry that no other node has. The next leader, whose
// own entry at that index is committed, sends it a request without entries.
func TestCommitBound(t *testing.T) {
	fault(t, ways{"guarded where it arrives": {guarded: true}, "guarded where it is sent": {sender: true}}, func(l *lab) bool {
		n := l.start(setup{}, "a", "b")
		a, b := l.peer("a", nil), l.peer("b", nil)
		if !a.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "lost")}) {
			l.Fatal("the entry was refused")
		}
		b.append(raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, LeaderCommitIndex: 2})
		soon()
		return slices.Contains(n.state.All(), "lost")
	})
}

func TestCommitBoundOfRequests(t *testing.T) {
	six := []*raft.Log{{Index: 6}, {Index: 7}}
	for _, tt := range []struct {
		request     raft.AppendEntriesRequest
		sent, taken uint64
	}{
		{raft.AppendEntriesRequest{PrevLogEntry: 5, Entries: six, LeaderCommitIndex: 4}, 4, 4},
		{raft.AppendEntriesRequest{PrevLogEntry: 5, Entries: six, LeaderCommitIndex: 7}, 7, 7},
		{raft.AppendEntriesRequest{PrevLogEntry: 5, Entries: six, LeaderCommitIndex: 900}, 7, 7},
		{raft.AppendEntriesRequest{PrevLogEntry: 5, LeaderCommitIndex: 6}, 5, 5},
		{raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: 1}}, LeaderCommitIndex: 2}, 1, 1},
		{raft.AppendEntriesRequest{LeaderCommitIndex: 2}, 2, 0},
	} {
		before := tt.request
		if got := withinProof(&tt.request); got.LeaderCommitIndex != tt.taken || !reflect.DeepEqual(tt.request, before) {
			t.Errorf("%+v arrives as %+v, want commit index %d and the request of the sender as it was", before, got, tt.taken)
		}
		if boundCommit(&tt.request); tt.request.LeaderCommitIndex != tt.sent {
			t.Errorf("%+v is sent with commit index %d, want %d", before, tt.request.LeaderCommitIndex, tt.sent)
		}
	}
}

// An in-process receiver may still be using a heartbeat when the sender reuses it. The race detector
// reports a write to it.
func TestHeartbeatsAreShared(t *testing.T) {
	heartbeat := &raft.AppendEntriesRequest{Term: 1}
	var receiver sync.WaitGroup
	receiver.Go(func() {
		if got := withinProof(heartbeat); got != heartbeat {
			t.Errorf("a heartbeat became %+v", got)
		}
	})
	boundCommit(heartbeat)
	receiver.Wait()
}
