package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/raftguard"
	"github.com/forkbikash/keyval/core/tick"
)

// A leader acknowledges a write only once its own disk has it, so its disk can stop the cluster
// while a majority is healthy. It then transfers leadership. If the others' disks hang too, as on
// shared storage, it stays: an election would need those disks, and delay the recovery.

const (
	// diskCheckInterval is how often a leader checks its disk. It counts checks rather than time,
	// so that a pause of the process does not look like a disk that hangs.
	diskCheckInterval = 250 * time.Millisecond

	// probeAfter is how long a write may take before the leader tests the others' disks with an
	// entry, and hungAfter how long before it acts on the result.
	probeAfter = time.Second
	hungAfter  = 2 * time.Second
)

// diskWatch follows a leader's pending write.
type diskWatch struct {
	node    *Node
	writes  uint64        // completed before the pending one
	pending time.Duration // for how long the checks have seen it
	probed  time.Time     // when the test of the others' disks began
	index   uint64        // the last entry before that test
	probes  sync.WaitGroup
}

// watchDisk transfers leadership if this node's disk hangs and a majority can write without it. ctx
// ends when leadership is lost.
func (n *Node) watchDisk(ctx context.Context) {
	w := diskWatch{node: n}
	defer w.probes.Wait()
	for tick.Wait(ctx, diskCheckInterval) {
		// Raft reports the loss of leadership only once it has saved the next term.
		if n.raft.State() != raft.Leader || !w.hangs(ctx) {
			continue
		}
		able := n.votersThat(w.canWrite)
		if len(able) < n.quorum() {
			continue
		}
		switch to, err := n.stepAside(ctx, able); {
		case err == nil:
			n.log.Warn("transferring leadership because this node's disk hangs", "to", to, "pending", w.pending)
		case ctx.Err() == nil:
			n.log.Warn("this node's disk hangs, and it failed to transfer leadership", "pending", w.pending, "error", err)
		}
		w.pending = 0
	}
}

// hangs reports whether one write has been pending for hungAfter.
func (w *diskWatch) hangs(ctx context.Context) bool {
	n := w.node
	disk, writes := n.raft.Disk()
	if disk.Pending == 0 || writes != w.writes {
		w.writes, w.pending = writes, 0
		return false
	}
	if w.pending += diskCheckInterval; w.pending == probeAfter && n.hasOtherVoters() {
		w.probed, w.index = time.Now(), n.raft.LastIndex()
		w.probes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, hungAfter)
			defer cancel()
			_, _ = n.Propose(ctx, command.Noop()) // only the others' writes matter
		})
	}
	return w.pending >= hungAfter
}

// canWrite reports whether a member's disk has kept working since the test began.
func (w *diskWatch) canWrite(id raft.ServerID) bool {
	disk, asOf := w.node.raft.DiskOf(id)
	if asOf.IsZero() {
		return w.node.contacts.last(id).lastIndex >= w.index
	}
	tested := asOf.Sub(w.probed)
	return tested >= (hungAfter-probeAfter)/2 && disk.Latency() < tested/2
}

// hasHungDisk reports whether a member would have to give up leadership again because of its disk.
func (n *Node) hasHungDisk(id raft.ServerID) bool {
	disk, _ := n.raft.DiskOf(id)
	return disk.Latency() >= hungAfter
}

// votersThat returns the other voters that respond and satisfy ok.
func (n *Node) votersThat(ok func(raft.ServerID) bool) (ids []raft.ServerID) {
	for _, s := range n.servers() {
		responds := time.Since(n.contacts.last(s.ID).sent) < n.cfg.Timing.HeartbeatTimeout
		if s.Suffrage == raft.Voter && s.ID != n.raftID() && responds && ok(s.ID) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// quorum returns how many voters are a majority.
func (n *Node) quorum() int { return othersNeeded("", n.servers()) }

// stepAside makes one of the given voters start an election, and returns its id. Unlike handOverTo,
// it waits neither for this node's proposals nor for Raft's main loop, which the disk may block.
func (n *Node) stepAside(ctx context.Context, able []raft.ServerID) (to string, err error) {
	select {
	case n.handingOver <- struct{}{}:
		defer func() { <-n.handingOver }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	defer n.batcher.hold(0)()
	if eligible := slices.DeleteFunc(slices.Clone(able), func(id raft.ServerID) bool { return !n.mayLead(id) }); len(eligible) > 0 {
		able = eligible
	}
	var target raft.Server
	var found bool
	n.awaitBriefly(ctx, n.cfg.Timing.HeartbeatTimeout/2, func() bool { // a target that lacks entries may lose
		target, found = n.mostUpToDate(func(id raft.ServerID) bool { return slices.Contains(able, id) })
		return found && n.contacts.last(target.ID).lastIndex >= n.raft.LastIndex()
	})
	if !found {
		return "", errors.New("no other voter answers")
	}
	err = raftguard.Wait(func() error {
		request := &raft.TimeoutNowRequest{RPCHeader: n.raft.Header()}
		return n.raft.Transport.TimeoutNow(target.ID, target.Address, request, new(raft.TimeoutNowResponse))
	}, transferTimeout)
	if err != nil {
		return "", fmt.Errorf("ask %s to lead: %w", target.ID, err)
	}
	n.awaitBriefly(ctx, transferTimeout, func() bool { return n.raft.State() != raft.Leader })
	return string(target.ID), nil
}

// replaced reports whether this node has asked another to lead and then lost its quorum. Raft does
// not notice that while the disk blocks its main loop.
func (n *Node) replaced() bool {
	return n.handedOver.Load() == n.Term() && time.Since(n.contacts.lastQuorum().at) > n.cfg.Timing.HeartbeatTimeout && !n.leadsAlone()
}

// awaitBriefly waits until done returns true, for at most the given time.
func (n *Node) awaitBriefly(ctx context.Context, longest time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	for !done() && n.pause(ctx) {
	}
}
