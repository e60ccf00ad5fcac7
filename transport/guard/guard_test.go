package guard

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// A hook that delays a vote does not block later requests.
func TestReceivedHookDoesNotBlockLaterRequests(t *testing.T) {
	const later = 50 * time.Millisecond
	each(t, receiver, func(l *lab) {
		var n *node
		n = l.start(setup{hooks: Hooks{Received: func(rpc *raft.RPC) bool {
			held := *rpc
			if _, votes := rpc.Command.(*raft.RequestVoteRequest); !votes {
				return true
			}
			time.AfterFunc(later, func() { n.guard.Enqueue(held) })
			return false
		}}}, "a", "b")
		a, b := l.peer("a", nil), l.peer("b", nil)
		voted := make(chan bool, 1)
		go func() { voted <- b.vote(6) }()
		time.Sleep(later / 2)
		if !a.append(raft.AppendEntriesRequest{Term: 7}) {
			l.Error("a request was refused while a vote was held back")
		}
		if got := <-voted; got != l.plain { // it arrived too late
			l.Errorf("voted: got %t, want %t", got, l.plain)
		}
	})
}

// A hook sees the commit index before the guard caps it.
func TestSendingHookSeesUncappedCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wire, err := new(memtransport.Network).Open(rafttransport.Config{ID: "a", Bind: "a"})
		if err != nil {
			t.Fatal(err)
		}
		var seen []uint64
		guarded, g := WrapWith(wire, Hooks{Sending: func(r *raft.AppendEntriesRequest) { seen = append(seen, r.LeaderCommitIndex) }})
		g.attach(agreeable{})
		defer guarded.(raft.WithClose).Close() //nolint:errcheck // nothing is connected
		request := &raft.AppendEntriesRequest{PrevLogEntry: 5, LeaderCommitIndex: 9}
		_ = guarded.AppendEntries("b", "b", request, new(raft.AppendEntriesResponse)) // there is no b
		if !slices.Equal(seen, []uint64{9}) || request.LeaderCommitIndex != 5 {
			t.Errorf("the program saw %v and the request has %d, want 9 and 5", seen, request.LeaderCommitIndex)
		}
	})
}
