package raftguard

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft checks for a silent leader every one to two heartbeat timeouts (runFollower in its
// raft.go), and voters reject a candidate until they have checked too. The slowest voter therefore
// determines how long the cluster has no leader: a median of 2.2 s. With this file, the quickest voter
// does, and the others check when it asks for their pre-votes.
//
// This file can be deleted when runFollower reacts as soon as the leader has been silent for the
// timeout, and immediately if there is no other voter.

// noticeSilence makes a follower start an election once its leader has been silent for 1 to 1.25
// heartbeat timeouts.
func (r *Raft) noticeSilence() {
	timeout := r.config.Raft.HeartbeatTimeout
	silence := func() time.Duration { return time.Since(r.LastContact()) }
	patience := func() time.Duration { return timeout + rand.N(timeout/4) } // see also splitvote.go
	longest := patience()
	pause := func() time.Duration {
		if r.State() == raft.Leader {
			return timeout // Raft counts stepping down as a contact (runLeader in its raft.go)
		}
		return max(timeout/4, longest-silence())
	}
	for tick.Sleep(r.ctx, pause()) {
		if _, leader := r.LeaderWithID(); leader == "" {
			continue
		}
		r.setElectionTimeout(r.config.Raft.ElectionTimeout) // see backOff
		if r.State() == raft.Follower && silence() >= longest {
			if invariants.Enabled {
				r.checkInterrupts(r.CampaignNow)
			} else {
				r.CampaignNow()
			}
			longest = patience()
		}
	}
}

// CampaignNow makes the node start an election now if it has not heard from a leader for the
// heartbeat timeout, which is always true of a sole voter. It relies on hashicorp/raft checking its
// heartbeat timer when the timeout is shortened (ReloadConfig in its api.go).
func (r *Raft) CampaignNow() {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	shorter := r.ReloadableConfig()
	shorter.HeartbeatTimeout--
	for _, c := range []raft.ReloadableConfig{shorter, r.ReloadableConfig()} {
		if err := r.ReloadConfig(c); err != nil {
			r.config.Logger.Debug("failed to start an early election", "error", err)
		}
	}
}

// checkInterrupts calls interrupt, and checks that a follower then gives up a leader that has been silent
// for the heartbeat timeout. It counts turns of Raft's main loop, because any time limit could pass on a
// busy machine. In each turn Raft picks one of the few channels that are ready, at random.
func (r *Raft) checkInterrupts(interrupt func()) {
	const turns = 200
	var changed atomic.Bool
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			changed.Store(true)
		}
		return false
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	timeout, contact := r.config.Raft.HeartbeatTimeout, r.LastContact()
	silent := time.Since(contact) >= timeout && r.follows()
	interrupt()
	for turn := 0; silent && !changed.Load() && r.LastContact().Equal(contact); turn++ {
		if turn == turns {
			invariants.Violated("ReloadConfig has not interrupted the heartbeat timer in %d turns of Raft's loop", turns)
		}
		if !tick.Sleep(r.ctx, timeout/10_000) || !r.guard.Settle() {
			return
		}
	}
}

// leaderInDoubt reports whether this node may reject a pre-vote only because it has not yet noticed
// that its leader is gone. It then delays its response.
func (r *Raft) leaderInDoubt() bool {
	return r.follows() && time.Since(r.LastContact()) > r.config.Raft.HeartbeatTimeout/2
}

func (r *Raft) follows() bool {
	_, leader := r.LeaderWithID()
	return leader != "" && r.State() == raft.Follower
}

// awaitLeaderVerdict waits until the leader is known to be gone, or is heard from again.
func (r *Raft) awaitLeaderVerdict() {
	timeout := r.config.Raft.HeartbeatTimeout
	for r.follows() {
		silence := time.Since(r.LastContact())
		if silence < timeout/2 {
			return
		}
		if silence >= timeout {
			r.CampaignNow()
		}
		if !tick.Sleep(r.ctx, max(timeout-silence, timeout/100)) {
			return
		}
	}
}
