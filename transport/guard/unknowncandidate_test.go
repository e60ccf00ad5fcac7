package guard

import (
	"testing"

	"github.com/hashicorp/raft"
)

// Node a was promoted and has the newest log. The voter knows nothing of the promotion.
func TestUnknownCandidate(t *testing.T) {
	t.Run("vote", func(t *testing.T) {
		fault(t, sender, func(l *lab) bool {
			l.start(setup{}, "b")
			a := l.peer("a", nil)
			request := &raft.RequestVoteRequest{RPCHeader: a.header(), Term: 2, LastLogIndex: 5, LastLogTerm: 1}
			var resp raft.RequestVoteResponse
			if err := a.RequestVote("node", "node", request, &resp); err != nil {
				l.Fatal(err)
			}
			return !resp.Granted
		})
	})
	t.Run("pre-vote", func(t *testing.T) {
		fault(t, sender, func(l *lab) bool {
			l.start(setup{}, "b")
			a := l.peer("a", nil)
			request := &raft.RequestPreVoteRequest{RPCHeader: a.header(), Term: 2, LastLogIndex: 5, LastLogTerm: 1}
			var resp raft.RequestPreVoteResponse
			if err := a.Transport.(raft.WithPreVote).RequestPreVote("node", "node", request, &resp); err != nil {
				l.Fatal(err)
			}
			return !resp.Granted
		})
	})
}

// A removed node has an older log, and is refused with every kind of vote request.
func TestRemovedCandidate(t *testing.T) {
	each(t, sender, func(l *lab) {
		l.start(setup{}, "b")
		a, b := l.peer("a", nil), l.peer("b", nil)
		b.append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entries(2, 2, "newer")})
		request := &raft.RequestVoteRequest{RPCHeader: a.header(), Term: 3, LastLogIndex: 1, LastLogTerm: 1, LeadershipTransfer: true}
		var resp raft.RequestVoteResponse
		if err := a.RequestVote("node", "node", request, &resp); err != nil || resp.Granted {
			l.Errorf("got %+v, %v", resp, err)
		}
	})
}
