package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/internal/rule"
)

// An election takes three writes on the candidate and three on each voter, one after the other
// (electSelf and requestVote in hashicorp/raft's raft.go). If these take longer than the election
// timeout, every candidate gives up before its votes arrive, and no leader is ever elected. With the
// default timeout, 300 ms per sync is enough for that. So a candidate extends its timeout to the
// time that votes take, until there is a leader.
//
// This file can be deleted when runCandidate waits for slow votes.

const (
	// voteWrites is how many writes a node makes for a vote.
	voteWrites = 3
	// maxElectionGrowth limits how much the timeout grows in one term, because a disk that has only
	// paused says little about the next election.
	maxElectionGrowth = 4
)

// voteTimes limits the election timeout in the newest term in which this node was a candidate.
type voteTimes struct {
	mu    sync.Mutex
	term  uint64
	limit time.Duration
}

// RequestVote implements raft.Transport. It extends the election timeout if this node's disk is
// slow, and again if the vote was slower still.
func (t sizedTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if wait := t.raft.untilVote(t.raft.withoutPrivilege(args)); wait > 0 && !await.Sleep(t.raft.ctx, wait) {
		return raft.ErrRaftShutdown
	}
	began := time.Now()
	extend := func() {
		if t.raft.started.Load() && !rule.Off(rule.SlowElection) {
			disk, _ := t.raft.Disk() // its last write was for this election
			own := voteWrites * disk.Latency()
			t.raft.expectElection(args.Term, own+max(own, time.Since(began)))
		}
	}
	extend()
	err := t.Transport.RequestVote(id, target, t.raft.tagVote(t.raft.withoutPrivilege(args)), resp)
	if err == nil { // a dead voter says nothing about the others
		extend()
	}
	return err
}

// expectElection extends the timeout for an election that takes the given time, unless there is a
// leader. noticeSilence undoes that.
func (r *Raft) expectElection(term uint64, takes time.Duration) {
	v := &r.votes
	v.mu.Lock()
	defer v.mu.Unlock()
	current := r.ReloadableConfig().ElectionTimeout
	if term > v.term {
		v.term, v.limit = term, maxElectionGrowth*current
	}
	timeout := min(takes+takes/4, v.limit)
	if _, leader := r.LeaderWithID(); leader != "" || timeout <= current {
		return
	}
	r.config.Logger.Info("extending the election timeout because votes are slow", "timeout", timeout.Round(time.Millisecond))
	r.setElectionTimeout(timeout)
	r.CampaignNow() // a candidate restarts its timer instead
}

func (r *Raft) setElectionTimeout(timeout time.Duration) {
	if err := r.reload(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout }); err != nil {
		r.config.Logger.Debug("failed to change the election timeout", "error", err)
	}
}

// reload applies a change to Raft's configuration.
func (r *Raft) reload(change func(*raft.ReloadableConfig)) error {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	before := r.ReloadableConfig()
	after := before
	if change(&after); after == before {
		return nil
	}
	return r.ReloadConfig(after)
}
