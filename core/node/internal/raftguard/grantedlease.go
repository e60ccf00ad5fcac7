package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// A leader lease rests on the promise of a quorum not to help elect another leader for a while. In
// hashicorp/raft, each acknowledgement implies that promise for a heartbeat timeout, which rules out an
// early election. So a leader that permits those says in each heartbeat how long a promise it needs, usually
// none, and a follower says in its report if it withholds it. A follower never votes early during a promise,
// and makes none while it votes early.
//
// A heartbeat that says nothing, such as one of an older release, gets the promise that Raft implies.
//
// No promise outlasts the follower's own timeout, which differs from the leader's while a rolling restart
// changes it. So a follower reports the longest lease that it grants, and the leader counts no more than that.

// GrantedLease returns how much of the lease that a heartbeat asked for its acknowledgement grants.
func GrantedLease(resp raft.RPCHeader, asked time.Duration) time.Duration {
	p, _ := reportIn(resp.Addr)
	if p.flags&leaseWithheld != 0 {
		return 0
	}
	if p.lease > 0 && !rule.Off(rule.ShorterLease) {
		return min(asked, p.lease)
	}
	return asked
}

// ShortestLease returns the shortest LeaderLeaseTimeout of this node and the members that have reported one.
func (r *Raft) ShortestLease() time.Duration {
	shortest := r.config.Raft.LeaderLeaseTimeout
	r.followers.mu.Lock()
	defer r.followers.mu.Unlock()
	for _, f := range r.followers.m {
		if f.lease > 0 {
			shortest = min(shortest, f.lease)
		}
	}
	return shortest
}

// promises is what a follower has promised to leaders and to early candidates.
type promises struct {
	mu         sync.Mutex
	permitted  uint64    // the newest term whose leader permits an early election
	leaseUntil time.Time // the end of all leases that were granted

	agreedTerm  uint64    // whose leader this node has agreed to replace
	agreedUntil time.Time // until when the candidate can count on that
	voting      int       // early votes that Raft has yet to process, including those for this node

	uninvitedTo uint64 // no leader has asked for this node's campaigns up to this term
}

// agreed reports whether this node has just agreed to replace the leader of term. The caller holds the lock.
func (p *promises) agreed(term uint64) bool {
	return p.agreedTerm == term && time.Now().Before(p.agreedUntil)
}

// grantLease is called between Raft's acknowledgement of a heartbeat and its sending. It reports whether
// the leader may count it toward its lease.
func (r *Raft) grantLease(heartbeat *raft.AppendEntriesRequest) bool {
	p, lease := &r.promises, r.config.Raft.HeartbeatTimeout
	offered, roundTrip, permits := attachedOffer(heartbeat)
	if permits {
		lease = offered + offered/10 // this node's clock may run faster
		r.detector.noteDelay(roundTrip)
	}
	if lease > r.config.Raft.HeartbeatTimeout && !rule.Off(rule.ShorterLease) {
		return false // a leader of an older release would count all of it
	}
	if r.config.Probe == nil {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.voting > 0 || p.agreed(heartbeat.Term) || r.State() != raft.Follower || r.CurrentTerm() != heartbeat.Term {
		return false
	}
	if permits {
		p.permitted = heartbeat.Term
	}
	p.leaseUntil = later(p.leaseUntil, time.Now().Add(lease))
	return true
}

// mayReplace reports whether this node has no promise to keep to the leader of term, which is the current
// one. The caller holds the lock of the promises.
func (r *Raft) mayReplace(term uint64) bool {
	p := &r.promises
	forgotten := r.began.Add(r.forgottenLease * 3 / 2) // see forgottenleader.go
	expired := !time.Now().Before(later(p.leaseUntil, forgotten)) || rule.Off(rule.GrantedLease)
	return expired && p.permitted == term && r.CurrentTerm() == term
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
