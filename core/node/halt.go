package node

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A node whose files are gone must not count toward a quorum, because a restart would undo what it has
// acknowledged. It must not exit either: its memory may hold the last copy of the state.

// halt is the condition of a node after [Node.Halt].
type halt struct {
	reason error
	since  time.Time

	// led is when the cluster last had a leader without this node; nil if it never had.
	led atomic.Pointer[time.Time]

	closed   chan struct{}
	refusing sync.WaitGroup
	close    func() error
}

// haltedError is [ErrNoLeader] on a halted node, which cannot tell whether there is one.
type haltedError struct{ reason error }

func (e haltedError) Error() string { return e.reason.Error() }
func (e haltedError) Unwrap() error { return ErrNoLeader }

// Halt stops Raft for good, but keeps the state for stale reads and backups. The node refuses the
// requests of other members with reason, so they continue as if it were down. Once Halt has returned,
// the owner may close the Store. It must still call [Node.Close].
//
// If access is enforced, only backups continue beyond the usual 30 seconds, and only while the node hears
// of no leader: a leader can change permissions, and only without one can this state be the last copy.
func (n *Node) Halt(reason error) {
	n.stopMu.Lock()
	defer n.stopMu.Unlock()
	if n.ctx.Err() != nil {
		return
	}
	h := &halt{reason: reason, since: time.Now(), closed: make(chan struct{})}
	h.close = sync.OnceValue(func() error {
		defer h.refusing.Wait()
		defer close(h.closed)
		return closeTransport(n.cfg.Transport)
	})
	n.halted.Store(h)
	n.cfg.Transport.SetHeartbeatHandler(n.refuse)
	if err := n.close(); err != nil { // usually the store's, which reason explains
		n.log.Debug("Raft did not stop cleanly", "error", err)
	}
	h.refusing.Go(func() {
		for requests := n.cfg.Transport.Consumer(); ; {
			select {
			case rpc := <-requests:
				n.refuse(rpc)
			case <-h.closed:
				return
			}
		}
	})
}

// Halted returns nil unless [Node.Halt] was called. The error has the text of its reason, and wraps
// [ErrNoLeader].
func (n *Node) Halted() error {
	if h := n.halted.Load(); h != nil {
		return haltedError{h.reason}
	}
	return nil
}

// refuse answers a request to a halted node.
func (n *Node) refuse(rpc raft.RPC) {
	h := n.halted.Load()
	r, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		rpc.Respond(nil, h.reason)
		return
	}
	if r.Term > 0 {
		n.NoteLeader()
	}
	rpc.Respond(new(raft.AppendEntriesResponse), h.reason) // raft.InmemTransport needs a response
}

// NoteLeader tells a halted node that its cluster has a leader. The node notices that by itself only
// while it is a member, so its owner should ask the others every second.
func (n *Node) NoteLeader() {
	h := n.halted.Load()
	// A leader that needed this node for its quorum steps down well within that time.
	if h != nil && time.Since(h.since) > 3*n.cfg.Timing.HeartbeatTimeout && h.led.Swap(new(time.Now())) == nil {
		n.log.Info("the cluster continues without this node, and has all acknowledged writes")
	}
}

// checkHalted returns an error that wraps [ErrTooStale] if the node is halted.
func (n *Node) checkHalted() error {
	if h := n.halted.Load(); h != nil {
		return fmt.Errorf("%w: %w", ErrTooStale, h.reason)
	}
	return nil
}

// minLeaderSilence is the least time without a leader after which a halted node takes its cluster for lost.
const minLeaderSilence = 5 * time.Second

// mayBeLastCopy reports whether the node is halted, and has heard of no leader since then, or for longer
// than an election takes. Its state and its permissions stopped changing together, so a backup gives a
// user nothing that they could not get then.
func (n *Node) mayBeLastCopy() bool {
	h := n.halted.Load()
	if h == nil {
		return false
	}
	led, t := h.led.Load(), n.cfg.Timing
	return led == nil || time.Since(*led) > max(minLeaderSilence, 3*(t.HeartbeatTimeout+t.ElectionTimeout))
}

func closeTransport(t raft.Transport) error {
	if c, ok := t.(raft.WithClose); ok {
		return c.Close()
	}
	return nil
}
