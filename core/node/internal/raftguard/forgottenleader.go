package raftguard

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
	"github.com/forkbikash/keyval/core/tick"
)

// A voter grants no vote while it follows a leader (requestVote in hashicorp/raft's raft.go), and
// the leader relies on that to serve reads under its lease. A voter that was killed has forgotten
// its leader. So a node that has just started delays its vote until the lease of any leader it may
// have followed has expired. Rejecting the request instead would force the candidate into another
// election.
//
// The previous run may have had a longer timeout, and so granted longer leases. Their length is
// therefore in the stable store, and the delay also applies to the node's vote for itself.
//
// This file can be deleted when Raft grants no vote within its LeaderLeaseTimeout after a start.

const (
	// leaseKey is the key in the stable store of the longest lease that this node may have granted, in
	// nanoseconds. Without it, that is defaultLease.
	leaseKey     = "keyval/Lease"
	defaultLease = 500 * time.Millisecond
)

// loadLease sets forgottenLease, and saves it before the node grants a lease.
func (r *Raft) loadLease() error {
	c := &r.config
	stored, err := c.Store.GetUint64([]byte(leaseKey))
	if err != nil && err.Error() != "not found" { // as hashicorp/raft recognizes a missing key
		return fmt.Errorf("read the length of leader leases: %w", err)
	}
	restarted, err := HasState(c.Store, c.Snapshots)
	if err != nil {
		return err
	}
	saved := cmp.Or(time.Duration(stored), defaultLease)
	if r.forgottenLease = c.Raft.LeaderLeaseTimeout; restarted && !rule.Off(rule.SavedLease) {
		r.forgottenLease = max(r.forgottenLease, saved)
	}
	if r.forgottenLease == saved {
		return nil
	}
	return r.saveLease()
}

func (r *Raft) saveLease() error {
	if err := r.config.Store.SetUint64([]byte(leaseKey), uint64(r.config.Raft.LeaderLeaseTimeout)); err != nil {
		return fmt.Errorf("save the length of leader leases: %w", err)
	}
	return nil
}

// shortenSavedLease spares the next run the longer delay, once the leases of the previous run have expired.
func (r *Raft) shortenSavedLease() {
	if r.forgottenLease == r.config.Raft.LeaderLeaseTimeout || !tick.Sleep(r.ctx, 2*r.forgottenLease) {
		return
	}
	if err := r.saveLease(); err != nil {
		r.config.Fail(err)
	}
}

// untilVote returns how long a candidate must wait for this node's vote.
func (r *Raft) untilVote(request any) time.Duration {
	if vote, ok := request.(*raft.RequestVoteRequest); ok && vote.LeadershipTransfer {
		return 0 // the leader itself requested the election
	}
	return time.Until(r.began.Add(r.forgottenLease))
}
