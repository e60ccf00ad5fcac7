package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
)

// hashicorp/raft has no voter that leaves it to others to lead. Here one does (Config.Yields): it
// votes as all do, and is elected only when no other can be. It holds back what it is answered to its
// pre-votes, which promise nothing, until each voter that it needs has had the time to stand itself,
// or has shown that its log is too old. So Raft's rules hold as they are, and a cluster whose other
// voters cannot lead has a leader all the same.
//
// This file may go when Raft has priorities for elections.

// lastCandidate has what is known of the voters since this node last heard of a leader, or voted.
type lastCandidate struct {
	mu     sync.Mutex
	since  time.Time                   // as LastContact has it
	voters map[raft.ServerID]time.Time // from when on each had no leader; zero if it cannot win
}

// begin returns the time from which on a voter could stand, which is now if it is not known.
func (c *lastCandidate) begin(id raft.ServerID, since time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renew(since)
	if _, known := c.voters[id]; !known {
		c.voters[id] = time.Now()
	}
	return c.voters[id]
}

// cannotWin notes that a voter has asked for a pre-vote, and has an older log than this node.
func (c *lastCandidate) cannotWin(id raft.ServerID, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renew(since)
	c.voters[id] = time.Time{}
}

// renew is called with mu held.
func (c *lastCandidate) renew(since time.Time) {
	if c.voters == nil || !c.since.Equal(since) {
		c.since, c.voters = since, map[raft.ServerID]time.Time{}
	}
}

// AskPreVote asks a voter for its pre-vote. If others are to lead rather than this node, the answer
// comes when they have had their time.
func (r *Raft) AskPreVote(id raft.ServerID, resp *raft.RequestPreVoteResponse, ask func() error) error {
	if err := ask(); err != nil || !resp.Granted || !r.config.Yields() {
		return err
	}
	// A voter without a leader looks for one every two heartbeat timeouts at least, and then stands.
	enough := r.config.Raft.HeartbeatTimeout + r.config.Raft.ElectionTimeout
	for time.Since(r.last.begin(id, r.LastContact())) < enough {
		if !await.Sleep(r.ctx, r.config.Raft.HeartbeatTimeout/20) || r.State() != raft.Candidate {
			resp.Granted = false
			return nil
		}
	}
	*resp = raft.RequestPreVoteResponse{}
	return ask() // it may have found a leader
}

// noteCandidate looks whether another voter could be elected that asks for a pre-vote.
func (r *Raft) noteCandidate(request *raft.RequestPreVoteRequest) {
	var last raft.Log
	if r.Log.GetLog(r.LastIndex(), &last) == nil &&
		(request.LastLogTerm < last.Term || request.LastLogTerm == last.Term && request.LastLogIndex < last.Index) {
		r.last.cannotWin(raft.ServerID(request.ID), r.LastContact())
	}
}

// leaderInDoubt says whether this node is asked for a pre-vote that it would refuse only because it has not
// looked yet whether its own leader is gone. Any other would soon stand itself, and win.
func (r *Raft) leaderInDoubt() bool {
	return r.follows() && time.Since(r.LastContact()) > r.config.Raft.HeartbeatTimeout/2 && r.config.Yields()
}

func (r *Raft) follows() bool {
	_, leader := r.LeaderWithID()
	return leader != "" && r.State() == raft.Follower
}

// awaitLeaderVerdict returns when the leader is known to be gone, or was heard again.
func (r *Raft) awaitLeaderVerdict() {
	timeout := r.config.Raft.HeartbeatTimeout
	for r.follows() {
		silence := time.Since(r.LastContact())
		if silence < timeout/2 {
			return
		}
		if silence >= timeout {
			r.StandAtOnce()
		}
		if !await.Sleep(r.ctx, max(timeout-silence, timeout/100)) {
			return
		}
	}
}
