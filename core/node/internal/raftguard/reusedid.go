package raftguard

import (
	"errors"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

// A node that joins receives the log from its start, and hashicorp/raft acts on each configuration in
// it (runFollower and requestVote in its raft.go). If the node reuses an id, an old configuration
// lists it as a voter: in the first, the founder is the only one. Should the leader fall silent just
// then, the node elects itself, or helps another joining node to win, and becomes a second leader
// that lacks the committed entries.
//
// So a node grants no vote, not even to itself, until [Config.MayVote] allows it. A node that is the
// only voter of its configuration still advances its term, which may cost the cluster an election.
//
// This file can be deleted when Raft tells a server from an earlier one with the same id.

// voteTermKey is keyLastVoteTerm in raft.go of hashicorp/raft.
const voteTermKey = "LastVoteTerm"

var errNotAdmitted = errors.New("this node is joining, and votes only once it has caught up")

func (r *Raft) mayVote() bool { return r.config.MayVote == nil || r.config.MayVote() }

// voteStore withholds votes. Raft counts or grants one only after it has saved it (persistVote in its
// raft.go).
type voteStore struct {
	raft.StableStore
	raft *Raft
}

// SetUint64 implements raft.StableStore.
func (s voteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTermKey {
		if !s.raft.mayVote() {
			s.raft.withheld.Store(value)
			s.raft.backOff()
			return errNotAdmitted
		}
		s.raft.withheld.Store(0)
	}
	return s.StableStore.SetUint64(key, value)
}

// checkVoteSaved is called when this node grants a vote in a term, or acts as its leader.
func (r *Raft) checkVoteSaved(term uint64) {
	if term > 0 && r.withheld.Load() == term {
		invariants.Violated("Raft has used its vote in term %d, which it could not save", term)
	}
}

// backOffFactor is how many election timeouts a node waits after it has withheld a vote.
const backOffFactor = 10

// backOff delays the next campaign. Otherwise the node's term could outrun the cluster's forever, and
// depose each new leader. noticeSilence undoes it.
func (r *Raft) backOff() {
	if r.started.Load() {
		r.setElectionTimeout(backOffFactor * r.config.Raft.ElectionTimeout)
		r.CampaignNow() // a candidate restarts its timer instead
	}
}
