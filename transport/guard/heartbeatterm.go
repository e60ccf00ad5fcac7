package guard

import (
	"sync"

	"github.com/hashicorp/raft"
)

// hashicorp/raft takes a heartbeat on whichever goroutine brings it (processHeartbeat in
// its raft.go, hashicorp/raft#695), and with it a new term, while its own loop may be
// voting in a later one. The node would go back to a term that is over and acknowledge
// entries of its leader, or prove to the old leader that it still leads. So a heartbeat
// passes by Raft's loop only if it can change nothing but when the leader was last heard:
// in the present term, while the node follows, and while nothing changes the term. All
// others wait in the queue.
//
// The guard knows what changes the term on behalf of another node, since it hands Raft
// that request. What Raft does by itself only a wrapper of its StableStore sees.
//
// This file may go when processHeartbeat changes neither term nor state.

// SetHeartbeatHandler lets only harmless heartbeats pass.
func (t guarded) SetHeartbeatHandler(pass func(raft.RPC)) {
	if pass == nil {
		t.Transport.SetHeartbeatHandler(nil)
		return
	}
	g := t.guard
	if leftOut("heartbeat-term") {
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

// toTerm has Raft follow whoever leads in a later term before it gets more of that leader,
// which may take long, and which heartbeats may pass then.
func (g *Guard) toTerm(r replica, leader raft.RPCHeader, term uint64) {
	if term > r.term() {
		g.changeTerm(r, func() { r.ask(&raft.AppendEntriesRequest{RPCHeader: leader, Term: term}) })
	}
}

// changeTerm has no heartbeat pass while Raft deals with what change hands it. Before that
// it waits until Raft has time.
func (g *Guard) changeTerm(r replica, change func()) {
	settle(r)
	defer g.terms.begin()()
	change()
}

// termGate keeps heartbeats that pass by Raft's loop and changes of the term apart.
type termGate struct {
	mu       sync.Mutex
	changing int           // changes under way: one that Raft was handed, and one that it saves
	passing  int           // heartbeats that are being answered
	empty    chan struct{} // closed when there are none
	stored   bool          // whether the gate sees what is saved
	saved    uint64        // the newest term, then
}

// enter says whether a heartbeat of term may pass now. Then leave must be called.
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

// begin has no heartbeat pass until end is called. It waits for those that do.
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

// StableStore returns s as Raft should get it, for the part of the fault in
// heartbeatterm.go that messages do not show: a term that Raft begins by itself is saved
// when no heartbeat of an earlier one is being answered. It is optional. What s holds
// stays as it is, with and without this.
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
	if s.gate.isSaved(value) { // a heartbeat that passes may do that, and must not wait for itself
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
