package guard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A leadership transfer request arrives when another node is the leader, or the same node in a later
// term.
func TestLateTransfer(t *testing.T) {
	for name, from := range map[string]func(a, b peer) raft.RPCHeader{
		"of a former leader": func(_, b peer) raft.RPCHeader { return b.header() },
		"of an earlier term": func(a, _ peer) raft.RPCHeader {
			h := a.header()
			h.Addr = stamp(4)
			return h
		},
	} {
		t.Run(name, func(t *testing.T) {
			fault(t, receiver, func(l *lab) bool {
				n := l.start(setup{}, "a", "b")
				a, b := l.peer("a", nil), l.peer("b", nil)
				a.append(raft.AppendEntriesRequest{Term: 5})
				_ = b.TimeoutNow("node", "node", &raft.TimeoutNowRequest{RPCHeader: from(a, b)}, new(raft.TimeoutNowResponse))
				soon()
				return n.CurrentTerm() != 5
			})
		})
	}
}

// The current leader's request is honored, with or without a term.
func TestTransfer(t *testing.T) {
	each(t, ways{"receiver": {guarded: true}, "both": {guarded: true, sender: true}, "sender": {sender: true}}, func(l *lab) {
		n, a := l.start(setup{}, "a"), l.peer("a", nil)
		a.append(raft.AppendEntriesRequest{Term: 7}) // agreeable's
		if err := a.TimeoutNow("node", "node", &raft.TimeoutNowRequest{RPCHeader: a.header()}, new(raft.TimeoutNowResponse)); err != nil {
			l.Error(err)
		}
		time.Sleep(10 * time.Millisecond)
		if got := n.CurrentTerm(); got != 8 {
			l.Errorf("it is in term %d, want 8: it stands for election", got)
		}
	})
}
