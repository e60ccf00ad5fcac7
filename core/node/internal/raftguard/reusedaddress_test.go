package raftguard

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Two candidates ask for a vote in the same term, one after the other from the same address.
func TestReusedAddress(t *testing.T) {
	fault(t, func(l *lab) bool {
		l.start("node", setup{}, "node", "a", "b")
		at := l.peer("a")
		asks := func(id string) bool {
			request := &raft.RequestVoteRequest{RPCHeader: at.header(), Term: 5, LastLogIndex: 9, LastLogTerm: 4}
			request.ID = []byte(id)
			var resp raft.RequestVoteResponse
			if err := at.RequestVote("node", "node", request, &resp); err != nil {
				l.Fatal(err)
			}
			return resp.Granted
		}
		if !asks("a") {
			l.Fatal("the first candidate got no vote")
		}
		return asks("b")
	})
}
