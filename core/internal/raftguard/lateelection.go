package raftguard

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/await"
)

// hashicorp/raft looks for a silent leader at intervals of one to two heartbeat timeouts
// (runFollower in its raft.go), and voters refuse a candidate until they have looked
// themselves. So the slowest of them decides how long nobody leads.
//
// This file may go when runFollower looks as soon as the leader has been silent for its
// timeout, and at once if there is no other voter.

// noticeSilence has a follower stand for election soon after its leader has been silent
// for the heartbeat timeout: within half as long again.
func (r *Raft) noticeSilence() {
	timeout := r.config.Raft.HeartbeatTimeout
	silence := func() time.Duration { return time.Since(r.LastContact()) }
	patience := func() time.Duration { return timeout + rand.N(timeout/2) } // two should not stand at once
	longest := patience()
	for await.Sleep(r.ctx, max(timeout/4, longest-silence())) {
		if _, leader := r.LeaderWithID(); leader != "" && r.State() == raft.Follower && silence() >= longest {
			r.StandAtOnce()
			longest = patience()
		}
	}
}

// StandAtOnce makes a node stand for election now, if it has not heard from a leader
// for the heartbeat timeout, as the only voter never does: hashicorp/raft looks at its
// heartbeat timer when the timeout gets shorter (ReloadConfig in its api.go).
func (r *Raft) StandAtOnce() {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	shorter := r.ReloadableConfig()
	shorter.HeartbeatTimeout--
	for _, c := range []raft.ReloadableConfig{shorter, r.ReloadableConfig()} {
		if err := r.ReloadConfig(c); err != nil {
			r.config.Logger.Debug("the election was not hurried", "error", err)
		}
	}
}
