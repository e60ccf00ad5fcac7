package guard

import (
	"errors"
	"sync"

	"github.com/hashicorp/raft"
)

// Guard is what stands between a transport and the Raft that uses it.
type Guard struct {
	inner    raft.Transport
	hooks    *Hooks        // a pointer, so that a Guard can be compared
	requests chan raft.RPC // on their way to Raft
	queued   chan raft.RPC // heartbeats that must not pass by the other requests
	terms    termGate
	closed   chan struct{}

	mu      sync.Mutex
	replica replica // nil until there is one
	over    bool
	work    sync.WaitGroup
}

// Wrap puts a guard around t. The transport that it returns has the optional interfaces
// of hashicorp/raft that t has (WithPreVote, WithPeers), and always WithClose, which
// closes t if that can be closed.
func Wrap(t raft.Transport) (raft.Transport, *Guard) { return WrapWith(t, Hooks{}) }

// WrapWith is [Wrap] for a program that has a part in what passes the guard.
func WrapWith(t raft.Transport, h Hooks) (raft.Transport, *Guard) {
	g := &Guard{inner: t, hooks: &h, requests: make(chan raft.RPC), queued: make(chan raft.RPC), closed: make(chan struct{})}
	return g.transport(), g
}

// Attach gives the guard the Raft that was made with its transport. It must be called
// once, right after raft.NewRaft.
func (g *Guard) Attach(r *raft.Raft) {
	if r == nil {
		panic("transport/guard: Attach needs the Raft that raft.NewRaft returned, and got nil")
	}
	g.attach(live{Raft: r, requests: g.requests, closed: g.closed})
}

func (g *Guard) attach(r replica) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.replica != nil {
		panic("transport/guard: Attach was called twice: each Raft needs a transport and a guard of its own")
	}
	g.replica = r
	if !g.over {
		g.work.Go(func() { g.pass(r) })
	}
}

var errNotAttached = errors.New("transport/guard: Guard.Attach has not been called with this node's Raft")

// attached is the Raft of this node, or an error while there is none. To wait for it
// instead would hold up Raft's shutdown.
func (g *Guard) attached() (replica, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.replica == nil {
		return nil, errNotAttached
	}
	return g.replica, nil
}

// background runs f on a goroutine that close waits for, or reports that it is too late.
func (g *Guard) background(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.over {
		g.work.Go(f)
	}
	return !g.over
}

func (g *Guard) close() error {
	g.mu.Lock()
	if !g.over {
		g.over = true
		close(g.closed)
	}
	g.mu.Unlock()
	c, ok := g.inner.(raft.WithClose)
	if !ok {
		return nil // a snapshot that is being skipped ends when its sender does
	}
	err := c.Close()
	g.work.Wait()
	return err
}

// Hooks let a program do more with requests than the guard does, in the same place. Each
// may be nil.
type Hooks struct {
	// Sending is called with each request for entries that is about to be sent, before
	// the guard bounds its commit index. Raft sends a heartbeat again while its receiver
	// may still have it, so what is right already must be left alone.
	Sending func(*raft.AppendEntriesRequest)

	// Received is called with each request of another node in its turn, and no other is
	// handled until it returns: not with heartbeats for which the transport has a handler.
	// It may change the request, and says whether Raft may have it. If not, Received has
	// answered it, or hands it to [Guard.Enqueue] later.
	Received func(*raft.RPC) bool
}

func (g *Guard) pick(rpc *raft.RPC) bool { return g.hooks.Received == nil || g.hooks.Received(rpc) }

// Enqueue has Raft take a request as it is, behind those that it was handed before. It
// returns when Raft has it, or answers the request once the transport is closed.
func (g *Guard) Enqueue(rpc raft.RPC) {
	select {
	case g.queued <- rpc:
	case <-g.closed:
		refuse(rpc, raft.ErrRaftShutdown)
	}
}

// Settle returns once Raft has dealt with all that it was handed, and false if the
// transport was closed.
func (g *Guard) Settle() bool {
	r, err := g.attached()
	return err == nil && settle(r)
}
