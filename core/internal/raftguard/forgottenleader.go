package raftguard

import (
	"time"

	"github.com/hashicorp/raft"
)

// A voter grants no vote while it follows a leader (requestVote in hashicorp/raft's raft.go), and
// the leader relies on that to serve reads under its lease. A voter that was killed has forgotten
// its leader. So a node that has just started delays its vote until the lease of any leader it may
// have followed has expired. Rejecting the request instead would force the candidate into another
// election.
//
// This file can be deleted when Raft grants no vote within its LeaderLeaseTimeout after a start.

// untilVote returns how long a candidate must wait for this node's vote.
func (r *Raft) untilVote(request any) time.Duration {
	if vote, ok := request.(*raft.RequestVoteRequest); ok && vote.LeadershipTransfer {
		return 0 // the leader itself requested the election
	}
	return time.Until(r.began.Add(r.config.Raft.LeaderLeaseTimeout))
}
