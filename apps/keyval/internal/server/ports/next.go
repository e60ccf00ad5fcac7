package ports

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// state is all that decides what a node does next.
type state struct {
	step   pb.Encryption      // governs this node's connections
	done   authority.Progress // the last step that it completed, where a restart continues
	leads  bool
	trusts bool // it trusts the cluster's CA
	signs  bool // it has the key of that CA

	returning bool // it has dialed with TLS, and other members still may

	cluster  fsm.Encryption // the cluster's step and goal
	allDone  bool           // all members have completed that step
	enforced bool           // authentication is required
}

// A verb is a kind of action. Those from createCA on are the leader's.
type verb int

const (
	wait          verb = iota
	applyStep          // bring this node to a step
	clearEnforce       // note that authentication no longer has to be enabled
	createCA           // propose the step accepted, with a new CA
	proposeStep        // propose a step, with the same CA
	recordInitial      // record that the cluster was encrypted from the start
	disableAuth
	enableAuth
)

type action struct {
	verb verb
	to   authority.Progress // for applyStep; proposeStep has only its Step

	// Before and after applyStep changes the connections.
	getCertificate, fetchKey bool
}

// next returns what a node must do to move toward the cluster's goal. It is a pure function.
func next(s state) action {
	c := s.cluster
	step, moves := c.Next()
	switch {
	// Certificates are needed, but the leader that created the CA may be gone with its only key.
	case s.leads && !s.signs && !s.returning && c.Step == accepted && (c.Goal > accepted || c.Goal == accepted && !s.allDone):
		return action{verb: createCA}
	case c.Changes > s.done.Change:
		return application(s)
	case s.done.Enforce && s.enforced:
		return action{verb: clearEnforce}
	case !s.leads:
		return action{verb: wait}
	case c.Changes == 0 && s.step == required:
		return action{verb: recordInitial}
	case !s.allDone:
		return action{verb: wait}
	case step < c.Step && s.enforced: // before passwords and tokens would travel in plaintext
		return action{verb: disableAuth}
	case moves && c.Step == plain:
		return action{verb: createCA}
	case moves:
		return action{verb: proposeStep, to: authority.Progress{Step: step}}
	case s.done.Enforce:
		return action{verb: enableAuth}
	}
	return action{verb: wait}
}

// application returns the action that brings a node to the cluster's step.
func application(s state) action {
	step, goal := s.cluster.Step, s.cluster.Goal
	if step == accepted && goal == plain && s.step == plain {
		step = plain // the cluster is returning to plaintext, and the signer may be gone
	}
	enforce := step == required && (s.done.Enforce || s.done.Step != required)
	return action{
		verb: applyStep, to: authority.Progress{Step: step, Change: s.cluster.Changes, Enforce: enforce},
		// When returning to plaintext, keep the certificates: the CA may have been rotated since.
		getCertificate: step == accepted && (s.step == plain || s.step == accepted && !s.trusts),
		fetchKey:       step >= sent && goal >= sent, // otherwise the key is not needed, and may be lost
	}
}
