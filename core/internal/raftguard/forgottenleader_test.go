package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A voter that was killed and restarted is asked for its vote while its former leader may still serve
// reads.
func TestForgottenLeader(t *testing.T) {
	fault(t, func(l *lab) bool {
		l.start("node", setup{}, "node", "a", "b")
		started, a := time.Now(), l.peer("a")
		for i, transfer := range []bool{true, false} { // the target of a leadership transfer need not wait
			request := &raft.RequestVoteRequest{RPCHeader: a.header(), Term: uint64(5 + i), LastLogIndex: 9, LastLogTerm: 4, LeadershipTransfer: transfer}
			var resp raft.RequestVoteResponse
			if err := a.RequestVote("node", "node", request, &resp); err != nil || !resp.Granted {
				l.Fatalf("no vote: %v", err)
			}
			if transfer && time.Since(started) > 0 {
				l.Errorf("whom the leader asked to stand has a vote after %v", time.Since(started))
			}
		}
		return time.Since(started) < raft.DefaultConfig().LeaderLeaseTimeout
	})
}
