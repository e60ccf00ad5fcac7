package guard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// hashicorp/raft handles a heartbeat, including any new term in it, on the goroutine that
// delivers it (processHeartbeat in its raft.go, hashicorp/raft#695), while its main loop
// may be voting in a later term. The node could then return to an earlier term and
// acknowledge that leader's entries, or confirm the old leader's leadership. So a
// heartbeat bypasses the main loop only if it can change nothing but the time of last
// contact: it is for the current term, the node is a follower, and no term change is in
// progress. All other heartbeats are queued.
//
// The guard sees term changes caused by other nodes, because it delivers their requests.
// Changes that Raft makes on its own are visible only to a wrapper of its StableStore.
//
// This file can be deleted once processHeartbeat changes neither term nor state.

// SetHeartbeatHandler lets only harmless heartbeats bypass the main loop.
func (t guarded) SetHeartbeatHandler(pass func(raft.RPC)) {
	if pass == nil {
		t.Transport.SetHeartbeatHandler(nil)
		return
	}
	g := t.guard
	if fixDisabled("heartbeat-term") {
		t.Transport.SetHeartbeatHandler(pass)
		return
	}
	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		r, err := g.attached()
		if request, ok := rpc.Command.(*raft.AppendEntriesRequest); ok && err == nil && g.terms.enter(r, request.Term) {
			defer g.terms.leave()
			pass(rpc)
			return
		}
		if !g.background(func() { g.Enqueue(rpc) }) { // a transport may wait for its handlers when it closes
			refuse(rpc, raft.ErrRaftShutdown)
		}
	})
}

// advanceTerm advances Raft to the leader's term before that leader's request is delivered.
// The request may take long, and heartbeats can then bypass it.
func (g *Guard) advanceTerm(r replica, leader raft.RPCHeader, term uint64) {
	if term > r.term() {
		g.changeTerm(r, func() { r.ask(&raft.AppendEntriesRequest{RPCHeader: leader, Term: term}) })
	}
}

// changeTerm waits until Raft is idle, and then runs change while no heartbeat can bypass
// the main loop.
func (g *Guard) changeTerm(r replica, change func()) {
	settle(r)
	defer g.terms.begin()()
	change()
}

// termGate makes term changes and heartbeats that bypass the main loop mutually
// exclusive.
type termGate struct {
	mu       sync.Mutex
	changing int           // changes in progress: one delivered to Raft, and one that it is saving
	passing  int           // heartbeats being handled
	empty    chan struct{} // closed when passing drops to zero
	stored   bool          // whether the gate observes saved terms
	saved    uint64        // the last saved term, if stored is set
}

// enter reports whether a heartbeat for term may bypass the main loop now. If so, the
// caller must call leave.
func (g *termGate) enter(r replica, term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.changing > 0 || g.stored && g.saved != term || !r.followsIn(term) {
		return false
	}
	if g.passing == 0 {
		g.empty = make(chan struct{})
	}
	g.passing++
	return true
}

func (g *termGate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.passing--; g.passing == 0 {
		close(g.empty)
	}
}

// begin keeps heartbeats from bypassing the main loop until end is called. It waits for
// those in progress.
func (g *termGate) begin() (end func()) {
	g.mu.Lock()
	g.changing++
	busy, empty := g.passing > 0, g.empty
	g.mu.Unlock()
	if busy {
		<-empty
	}
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.changing--
	}
}

// StableStore wraps s for use by Raft. It covers the part of the fault in
// heartbeatterm.go that is not visible in messages: a term that Raft starts on its own is
// saved only when no heartbeat of an earlier term is being handled. It is optional, and
// does not change what s stores.
func (g *Guard) StableStore(s raft.StableStore) raft.StableStore {
	return termStore{s, &g.terms}
}

type termStore struct {
	raft.StableStore
	gate *termGate
}

// currentTerm is the key under which hashicorp/raft saves the term (keyCurrentTerm in its
// raft.go). It does so before it acts on it.
const currentTerm = "CurrentTerm"

// SetUint64 implements raft.StableStore.
func (s termStore) SetUint64(key []byte, value uint64) error {
	if string(key) != currentTerm {
		return s.StableStore.SetUint64(key, value)
	}
	if s.gate.isSaved(value) { // a bypassing heartbeat may do this, and must not wait for itself
		return nil
	}
	defer s.gate.begin()()
	err := s.StableStore.SetUint64(key, value)
	if err == nil {
		s.gate.save(value)
	}
	return err
}

func (g *termGate) isSaved(term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stored && g.saved == term
}

func (g *termGate) save(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stored, g.saved = true, term
}
