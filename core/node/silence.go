package node

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// longSilence is how long a member may be silent before it needs an operator's attention. A restart
// takes less time.
const longSilence = time.Minute

// Silent is a member that the leader has not heard from for a long time.
type Silent struct {
	ID string
	// Since is when the leader last heard from the member, or, if later, when the leader took over
	// or the member joined.
	Since time.Time
	// RemovedAfter is the silence after which the leader removes the member; 0 means never.
	RemovedAfter time.Duration
}

// Silent returns the members that have been silent for at least a minute. Only the leader knows
// them.
func (n *Node) Silent() (all []Silent) {
	if now := n.silent.Load(); now != nil {
		for _, m := range *now {
			if time.Since(m.Since) >= longSilence {
				all = append(all, m)
			}
		}
	}
	return all
}

// silentSince returns when the silence of a member began at this leader, or zero if that is not known.
func (n *Node) silentSince(id string) time.Time {
	if all := n.silent.Load(); all != nil {
		for _, m := range *all {
			if m.ID == id {
				return m.Since
			}
		}
	}
	return time.Time{}
}

// watchSilence logs members that stay silent, and removes them if the cluster's settings ask for
// it. ctx ends when leadership is lost.
func (n *Node) watchSilence(ctx context.Context) {
	defer n.silent.Store(nil)
	w := silenceWatch{node: n, firstSeen: map[member]time.Time{}, logged: map[member]bool{}}
	for {
		after := time.Duration(n.state().Settings().GetRemoveSilentAfterSeconds()) * time.Second //nolint:gosec // at most 2^30
		all := w.check(after)
		n.silent.Store(&all)
		n.witnessContacts(all)
		for _, m := range all {
			if after > 0 && time.Since(m.Since) >= after {
				n.removeSilent(ctx, m)
			}
		}
		if !tick.Wait(ctx, reconcileInterval) {
			return
		}
	}
}

// member identifies one incarnation of a member.
type member struct {
	id          raft.ServerID
	incarnation uint64
}

// silenceWatch tracks the silence of the other members during one leadership.
type silenceWatch struct {
	node      *Node
	firstSeen map[member]time.Time // when it was first seen as a member
	logged    map[member]bool      // its silence has been logged
}

// check returns when each other member was last heard from, and logs each long silence once.
func (w silenceWatch) check(removedAfter time.Duration) (all []Silent) {
	n := w.node
	for _, s := range n.servers() {
		if s.ID == n.raftID() {
			continue
		}
		recorded := n.record(string(s.ID))
		if recorded.GetJoining() { // promote handles it
			continue
		}
		m := member{s.ID, recorded.GetIncarnation()}
		if w.firstSeen[m].IsZero() {
			w.firstSeen[m] = time.Now()
		}
		silent := Silent{string(s.ID), later(w.firstSeen[m], n.peerState(s.ID).Sent), removedAfter}
		all = append(all, silent)
		switch quiet := time.Since(silent.Since); {
		case quiet < longSilence:
			w.logged[m] = false
		case !w.logged[m]:
			w.logged[m] = true
			n.log.Warn("a member has been silent for a long time: restart it, or remove it if it is permanently gone",
				"member", silent.ID, "raft_addr", string(s.Address), "silent", quiet.Round(time.Second))
		}
	}
	return all
}

// errReturned means that a silent member has responded.
var errReturned = errors.New("the member is responding again")

// removeSilent removes a member that has been silent for as long as the settings allow, if enough
// other members respond. It first waits for the member once more, because this process may have
// been paused and have heard from no member at all.
func (n *Node) removeSilent(ctx context.Context, m Silent) {
	const heartbeats = 3
	for range heartbeats {
		if n.alive(ctx, raft.ServerID(m.ID)) {
			return
		}
	}
	err := n.remove(ctx, m.ID, false, func() error {
		if n.peerState(raft.ServerID(m.ID)).Sent.After(m.Since) {
			return errReturned
		}
		return nil
	})
	silent := time.Since(m.Since).Round(time.Second)
	if err != nil {
		n.log.Debug("a silent member was not removed", "member", m.ID, "silent", silent, "error", err)
		return
	}
	n.log.Warn("removed a member that was silent for longer than the settings allow", "member", m.ID, "silent", silent, "remove_silent_after", m.RemovedAfter)
	if n.cfg.OnRemoveSilent != nil {
		n.cfg.OnRemoveSilent(m.ID, silent)
	}
}
