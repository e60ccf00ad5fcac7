package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// While a node's disk hangs, Raft cannot save a new term, so it does not learn who leads, and the node's
// state does not advance. The node still forwards writes, lease renewals and reads, and sends other
// clients that wait for its state to other nodes.

// stalledAfter is how long a write may hang before clients stop waiting for changes. It outlasts an
// ordinary hiccup, because all of them then reconnect.
const stalledAfter = 5 * time.Second

var errStalled = fmt.Errorf("%w: it is waiting for its disk", ErrTooStale)

// CheckStalled returns an error that wraps [ErrTooStale] if this node's disk has hung for 5 seconds,
// and the cluster may be making changes without it, or if it is halted. It does not block.
func (n *Node) CheckStalled() error {
	if disk, _ := n.raft.Disk(); disk.Pending >= stalledAfter && n.deposed() {
		return errStalled
	}
	return n.checkHalted()
}

// HeldByDisk reports whether this node's disk is so slow that a linearizable read may be refused, since a
// write can take two syncs. The leader can serve the read instead.
func (n *Node) HeldByDisk() bool { return n.waitsForDisk(hungAfter / 2) }

// waitsForDisk reports whether a write is pending, and it or the previous one has taken the given time.
func (n *Node) waitsForDisk(least time.Duration) bool {
	disk, _ := n.raft.Disk()
	return disk.Pending > 0 && disk.Latency() >= least
}

// deposed reports whether this node does not lead, even if Raft has yet to notice.
func (n *Node) deposed() bool { return n.raft.State() != raft.Leader || n.replaced() }

// replaced reports whether another node leads a later term, or this node has asked another to lead and
// then lost its quorum. Raft notices neither while the disk blocks its main loop.
func (n *Node) replaced() bool {
	return n.unsavedLeader() != nil ||
		n.handedOver.Load() == n.Term() && time.Since(n.peers.Quorum().At) > n.cfg.Timing.HeartbeatTimeout && !n.leadsAlone()
}

// awaitStepDown returns when ctx ends, or soon after this node has stepped down. Raft reports that only
// once it has saved the next term.
func (n *Node) awaitStepDown(ctx context.Context) {
	for tick.Wait(ctx, reconcileInterval) && n.raft.State() == raft.Leader {
	}
}

// termLeader is the leader of a term.
type termLeader struct {
	id   string
	term uint64
}

// newestLeader is the leader of the newest term from which a request has arrived.
type newestLeader struct{ atomic.Pointer[termLeader] }

func (l *newestLeader) note(request any) {
	r, ok := request.(*raft.AppendEntriesRequest)
	if known := l.Load(); ok && (known == nil || r.Term > known.term) {
		l.CompareAndSwap(known, &termLeader{string(r.ID), r.Term}) // or with its next heartbeat
	}
}

// unsavedLeader returns the leader of a term that a slow disk keeps this node from saving, or nil.
func (n *Node) unsavedLeader() *termLeader {
	if l := n.heard.Load(); l != nil && l.term > n.Term() && n.waitsForDisk(slowWrite) {
		return l
	}
	return nil
}

// presumedLeader returns the member that this node has asked to lead because of its disk.
func (n *Node) presumedLeader() (Peer, bool) {
	last := n.yielded.last.Load()
	if last == nil || n.Term() > last.Term+1 {
		return Peer{}, false
	}
	// A node that campaigns has lost that leader, unless the leader's requests are waiting for the disk.
	if n.raft.State() == raft.Candidate && !n.waitsForDisk(slowWrite) {
		return Peer{}, false
	}
	return n.peerByID(last.to)
}

func (n *Node) peerByID(id string) (Peer, bool) {
	for _, s := range n.servers() {
		if string(s.ID) == id {
			return n.peer(id, string(s.Address)), true
		}
	}
	return Peer{}, false
}
