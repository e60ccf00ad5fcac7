package raftguard

import (
	"bytes"
	"cmp"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// In hashicorp/raft, two voters that campaign within one network delay of each other grant each
// other's pre-votes (requestPreVote in its raft.go). Each then votes for itself, and the cluster waits
// for another election timeout. With round trips of 240 ms, that happens in a fifth of the elections.
//
// So a voter leaves the election to a competitor for half a heartbeat timeout, which is at least two round
// trips: to any competitor that asked before it did, and to the better of two that ask at once. That only
// delays pre-votes, which promise nothing, and only briefly, because the competitor may be unable to win.
//
// This file can be deleted when pre-votes break ties.

// competitors records until when this node leaves the election to others.
type competitors struct {
	mu     sync.Mutex
	any    time.Time
	better time.Time // for those with a newer log, or the same log and a lower id
}

func (v *competitors) until() (anyCompetitor, better time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.any, v.better
}

// compareLog returns +1 if a candidate's log is newer than this node's, and -1 if it is older. It reports
// false if this node's last entry is unknown.
func (r *Raft) compareLog(request *raft.RequestPreVoteRequest) (order int, ok bool) {
	index, term, ok := r.lastEntry()
	return cmp.Or(cmp.Compare(request.LastLogTerm, term), cmp.Compare(request.LastLogIndex, index)), ok
}

// noteCandidate is called with a request for a pre-vote.
func (r *Raft) noteCandidate(request *raft.RequestPreVoteRequest) {
	order, ok := r.compareLog(request)
	if !ok {
		return
	}
	if order < 0 {
		r.last.cannotWin(raft.ServerID(request.ID), r.LastContact())
		return
	}
	if request.Term <= r.CurrentTerm() || r.follows() && !r.leaderInDoubt() {
		return
	}
	c := r.config.Raft
	until := time.Now().Add(max(0, c.HeartbeatTimeout-time.Since(r.LastContact())) + c.HeartbeatTimeout/2)
	r.competitors.mu.Lock()
	defer r.competitors.mu.Unlock()
	r.competitors.any = until
	if order > 0 || bytes.Compare(request.ID, []byte(c.LocalID)) < 0 {
		r.competitors.better = until
	}
}

// patientVotes asks for pre-votes unless a competitor is about to be elected.
type patientVotes struct {
	raft.WithPreVote
	raft *Raft
}

// RequestPreVote implements raft.WithPreVote.
func (t patientVotes) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	r := t.raft
	if !r.started.Load() {
		return t.WithPreVote.RequestPreVote(id, target, args, resp)
	}
	until, _ := r.competitors.until()
	until = later(until, time.Now().Add(r.untilVote(args)))
	if !r.campaignsAfter(args.Term, func() bool { return time.Now().Before(until) || r.ballot.isBusy() || r.letsAskFirst(id) }) {
		return nil // not granted
	}
	err := t.WithPreVote.RequestPreVote(id, target, args, resp)
	if _, better := r.competitors.until(); err == nil && resp.Granted {
		resp.Granted = r.campaignsAfter(args.Term, func() bool { return time.Now().Before(better) })
	}
	if err == nil && resp.Granted { // see slowelection.go
		r.ballot.noteSupport(id)
		r.suspendTimer()
		tick.Sleep(r.ctx, r.config.Raft.HeartbeatTimeout/1000) // or Raft would pick one of the two events at random
	}
	return err
}

// letsAskFirst reports whether this node yields to a voter that is about to campaign. If it asked
// first, that voter would wait for it.
func (r *Raft) letsAskFirst(id raft.ServerID) bool {
	since := r.LastContact()
	return time.Since(since) < r.config.Raft.HeartbeatTimeout*3/2 && r.config.Yields() && r.last.mayWin(id, since)
}

// campaignsAfter waits while waits returns true. It reports false as soon as this node no longer seeks
// pre-votes for term.
func (r *Raft) campaignsAfter(term uint64, waits func() bool) bool {
	for waits() {
		if !tick.Sleep(r.ctx, r.config.Raft.HeartbeatTimeout/50) || r.State() != raft.Candidate || r.CurrentTerm() >= term {
			return false
		}
	}
	return true
}
