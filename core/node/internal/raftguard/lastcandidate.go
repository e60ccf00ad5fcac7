package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft has no way for a voter to leave leadership to others. This file adds one
// (Config.Yields): such a voter votes normally, but is elected only if no other can be. It delays
// the responses to its own pre-votes, which promise nothing, until each voter it needs has had time
// to campaign itself, or has shown that its log is too old. Raft's rules thus hold unchanged, and a
// cluster whose other voters cannot lead still gets a leader.
//
// This file can be deleted when Raft has priorities for elections.

// lastCandidate tracks the other voters since this node last heard from a leader or voted.
type lastCandidate struct {
	mu     sync.Mutex
	since  time.Time                   // the value of LastContact
	voters map[raft.ServerID]time.Time // since when each has had no leader; zero if it cannot win
}

// begin returns since when a voter has been able to campaign, or now if that is unknown.
func (c *lastCandidate) begin(id raft.ServerID, since time.Time) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renew(since)
	if _, known := c.voters[id]; !known {
		c.voters[id] = time.Now()
	}
	return c.voters[id]
}

// cannotWin records that a voter asked for a pre-vote with an older log than this node's.
func (c *lastCandidate) cannotWin(id raft.ServerID, since time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renew(since)
	c.voters[id] = time.Time{}
}

// mayWin reports whether cannotWin has not been called for a voter.
func (c *lastCandidate) mayWin(id raft.ServerID, since time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.renew(since)
	began, known := c.voters[id]
	return !known || !began.IsZero()
}

// renew is called with mu held.
func (c *lastCandidate) renew(since time.Time) {
	if c.voters == nil || !c.since.Equal(since) {
		c.since, c.voters = since, map[raft.ServerID]time.Time{}
	}
}

// AskPreVote asks a voter for its pre-vote. If this node yields to others, it delays the response
// until they have had time to campaign.
func (r *Raft) AskPreVote(id raft.ServerID, resp *raft.RequestPreVoteResponse, ask func() error) error {
	if err := ask(); err != nil || !resp.Granted || !r.config.Yields() {
		return err
	}
	// A voter checks for a leader at least every two heartbeat timeouts, and then campaigns.
	enough := r.config.Raft.HeartbeatTimeout + r.config.Raft.ElectionTimeout
	for time.Since(r.last.begin(id, r.LastContact())) < enough {
		if !tick.Sleep(r.ctx, r.config.Raft.HeartbeatTimeout/20) || r.State() != raft.Candidate {
			resp.Granted = false
			return nil
		}
	}
	*resp = raft.RequestPreVoteResponse{}
	return ask() // it may have found a leader
}
