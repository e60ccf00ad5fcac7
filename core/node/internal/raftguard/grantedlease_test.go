package raftguard

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// leaseGranter returns a follower that stays in its term, and a function that asks it for a lease.
func (l *lab) leaseGranter() (r *Raft, grants func(lease time.Duration) bool) {
	r = l.start("a", setup{config: func(c *raft.Config) { c.HeartbeatTimeout, c.ElectionTimeout = time.Hour, time.Hour }}, "a", "b", "c").guarded
	// Only this copy has a probe, so no failure detector runs.
	r = &Raft{Raft: r.Raft, config: r.config}
	r.config.Probe = func(raft.ServerID, raft.ServerAddress) error { return nil }
	return r, func(lease time.Duration) bool {
		return r.grantLease(PermitEarlyElection(&raft.AppendEntriesRequest{Term: r.CurrentTerm()}, lease, 0))
	}
}

// A leader relies on its lease even after it has stopped asking for one.
func TestLaterHeartbeatDoesNotShortenLease(t *testing.T) {
	mended(t, func(l *lab) {
		r, grants := l.leaseGranter()
		if !grants(time.Second) || !grants(0) {
			l.Fatal("the lease was withheld")
		}
		// After one second, the lease is still valid on a leader whose clock runs slower.
		for seconds, want := range []bool{false, false, true} {
			if got := r.mayReplace(r.CurrentTerm()); got != want {
				l.Errorf("after %d s, it may replace the leader: got %t, want %t", seconds, got, want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestNoLeaseDuringEarlyElection(t *testing.T) {
	mended(t, func(l *lab) {
		r, grants := l.leaseGranter()
		grants(0)
		r.promises.agreedTerm, r.promises.agreedUntil = r.CurrentTerm(), time.Now().Add(time.Second)
		if grants(time.Second) {
			l.Error("it granted a lease after it had agreed to replace the leader")
		}
		_, done := r.voteEarly(&raft.RequestVoteRequest{Term: r.CurrentTerm() + 1})
		if time.Sleep(time.Second); grants(time.Second) {
			l.Error("it granted a lease while Raft had yet to process its vote")
		}
		if done(); !grants(time.Second) {
			l.Error("it withheld the lease after the election had failed")
		}
	})
}

func TestLeaseBeyondOwnTimeoutIsWithheld(t *testing.T) {
	mended(t, func(l *lab) {
		if r, grants := l.leaseGranter(); grants(r.config.Raft.HeartbeatTimeout) {
			l.Error("it granted a lease during which it would campaign")
		}
	})
}
