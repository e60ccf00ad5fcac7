package guard

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Guard sits between a transport and the Raft that uses it.
type Guard struct {
	inner    raft.Transport
	hooks    *Hooks        // a pointer, so that a Guard can be compared
	requests chan raft.RPC // on their way to Raft
	queued   chan raft.RPC // heartbeats that must not bypass other requests
	terms    termGate
	closed   chan struct{}

	raft atomic.Pointer[raft.Raft] // nil until Attach

	mu       sync.Mutex
	replica  replica // nil until Attach
	isClosed bool
	work     sync.WaitGroup
}

// Wrap wraps t in a guard. The returned transport implements the same optional
// hashicorp/raft interfaces as t (WithPreVote, WithPeers). It always implements
// WithClose, which closes t if t can be closed.
func Wrap(t raft.Transport) (raft.Transport, *Guard) { return WrapWith(t, Hooks{}) }

// WrapWith is like [Wrap], with hooks for the requests that pass through the guard.
func WrapWith(t raft.Transport, h Hooks) (raft.Transport, *Guard) {
	g := &Guard{inner: t, hooks: &h, requests: make(chan raft.RPC), queued: make(chan raft.RPC), closed: make(chan struct{})}
	return g.transport(), g
}

// Attach connects the guard to the Raft that was created with its transport. It must be
// called once, right after raft.NewRaft.
func (g *Guard) Attach(r *raft.Raft) {
	if r == nil {
		panic("transport/guard: Attach needs the Raft that raft.NewRaft returned, and got nil")
	}
	g.raft.CompareAndSwap(nil, r)
	g.attach(live{Raft: r, requests: g.requests, closed: g.closed})
}

func (g *Guard) attach(r replica) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.replica != nil {
		panic("transport/guard: Attach was called twice: each Raft needs a transport and a guard of its own")
	}
	g.replica = r
	if !g.isClosed {
		g.work.Go(func() { g.pass(r) })
	}
}

var errNotAttached = errors.New("transport/guard: Guard.Attach has not been called with this node's Raft")

// attached returns this node's Raft, or an error before Attach. It does not wait, because
// that could block Raft's shutdown.
func (g *Guard) attached() (replica, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.replica == nil {
		return nil, errNotAttached
	}
	return g.replica, nil
}

// background runs f on a goroutine that close waits for. It returns false if the guard is
// already closed.
func (g *Guard) background(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isClosed {
		g.work.Go(f)
	}
	return !g.isClosed
}

func (g *Guard) close() error {
	g.mu.Lock()
	if !g.isClosed {
		g.isClosed = true
		close(g.closed)
	}
	g.mu.Unlock()
	c, ok := g.inner.(raft.WithClose)
	if !ok {
		return nil // don't wait: skipping a snapshot ends only when its sender does
	}
	err := c.Close()
	g.work.Wait()
	return err
}

// Hooks let a program add its own processing of requests to the guard's. Any hook may be
// nil.
type Hooks struct {
	// Sending is called with each outgoing AppendEntries request, before the guard caps
	// its commit index. Raft resends a heartbeat while the receiver may still hold it, so
	// Sending must not write to fields that are already correct.
	Sending func(*raft.AppendEntriesRequest)

	// Received is called with each incoming request in order, and no other is handled
	// until it returns. It is not called for heartbeats that the transport passes to its
	// heartbeat handler. It may modify the request, and reports whether to deliver it to
	// Raft. If it returns false, it must respond to the request itself or pass it to
	// [Guard.Enqueue] later.
	Received func(*raft.RPC) bool
}

func (g *Guard) accept(rpc *raft.RPC) bool { return g.hooks.Received == nil || g.hooks.Received(rpc) }

// Enqueue delivers a request to Raft unchanged, after those already delivered. It returns
// once Raft has received it. If the transport is closed, it responds with an error
// instead.
func (g *Guard) Enqueue(rpc raft.RPC) {
	select {
	case g.queued <- rpc:
	case <-g.closed:
		refuse(rpc, raft.ErrRaftShutdown)
	}
}

// Settle waits until Raft has processed every request delivered so far. It returns false
// if the transport was closed.
func (g *Guard) Settle() bool {
	r, err := g.attached()
	return err == nil && settle(r)
}
