package node

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node/internal/peers"
	"github.com/forkbikash/keyval/core/node/internal/raftguard"
	"github.com/forkbikash/keyval/core/tick"
)

// A leader acknowledges a write only once its own disk has it, so its disk can stop or slow
// the cluster while a majority is healthy. It then transfers leadership. If the others' disks are no
// better, as on shared storage, it stays: an election would need those disks, and gain nothing.

const (
	// diskCheckInterval is how often a leader checks its disk. It adds up the waits that it
	// planned, so that a pause of the process does not look like a disk that hangs.
	diskCheckInterval = 250 * time.Millisecond

	// probeAfter is how long a write may take before the leader tests the others' disks with an
	// entry. It acts on the result after overtakenAfter if they have stored what it is writing, and
	// otherwise after hungAfter: they may still be receiving a large entry. It can act sooner than
	// followers notice a crash, because the writes in flight survive the transfer.
	probeAfter     = 350 * time.Millisecond
	overtakenAfter = 750 * time.Millisecond
	hungAfter      = 2 * time.Second

	// A leader is slow if its writes typically take slowWrite or more, and slowFactor times as long
	// as those of a majority, for slowFor and at least minSlowWrites writes.
	slowWrite     = 100 * time.Millisecond
	slowFactor    = 5
	slowFor       = 5 * time.Second
	minSlowWrites = 3

	// electionSyncs is how many syncs a candidate may need: it makes three writes, and some stores
	// sync twice for each, although only once for an append.
	electionSyncs = 6

	// recoveryWrites is how many writes must follow a transfer before the disk can count as
	// recovered. A few are for the election, and the rest replace what Disk.Typical is the median of.
	recoveryWrites = 10

	// A disk that recovers within suspectRecovery of a transfer may be slow only under a leader's
	// load, as the others would be. For flapPause, its node then does not give way for the same
	// reason, unless a write hangs for hungAfter.
	suspectRecovery = 10 * time.Second
	flapPause       = 5 * time.Minute
)

// diskWatch follows a leader's writes.
type diskWatch struct {
	node   *Node
	waited time.Duration // since the previous check

	writes  uint64        // completed before the pending one
	pending time.Duration // for how long the checks have seen it
	probed  time.Time     // when the test of the others' disks began
	index   uint64        // the last entry before that test
	probes  sync.WaitGroup

	slow       time.Duration // for how long the checks have found the disk slower than a majority's
	slowWrites uint64        // completed before that
	slowIndex  uint64        // applied before that
}

// watchDisk transfers leadership if this node's disk hangs or is slow, and a majority can do better
// without it. ctx ends when leadership is lost.
func (n *Node) watchDisk(ctx context.Context) {
	w := diskWatch{node: n}
	defer w.probes.Wait()
	for !n.cfg.KeepSlowLeader && w.wait(ctx) {
		n.noteRecovery()
		// Raft reports the loss of leadership only once it has saved the next term.
		if n.deposed() {
			w.pending = 0
			continue
		}
		able, why := w.checkHung(ctx)
		pause := &n.yielded.hung
		if why == "" {
			able, why = w.checkSlow()
			pause = &n.yielded.slow
		}
		if why == "" {
			continue
		}
		err := n.stepAside(ctx, able, func(term uint64, to raft.ServerID) { n.noteYield(term, string(to), why, pause) })
		if err != nil && ctx.Err() == nil {
			n.log.Warn("failed to transfer leadership because of this node's disk", "reason", why, "error", err)
		}
		w.pending, w.slow = 0, 0
	}
}

// wait waits for the next tick, or until the pending write is old enough for the next step.
func (w *diskWatch) wait(ctx context.Context) bool {
	w.waited = tick.Until(diskCheckInterval)
	for _, step := range [...]time.Duration{probeAfter, overtakenAfter} {
		if w.pending < step {
			w.waited = min(w.waited, step-w.pending)
		}
	}
	return tick.Sleep(ctx, w.waited)
}

// checkHung returns the voters that can write and a reason, if they are a majority and this node's
// disk hangs.
func (w *diskWatch) checkHung(ctx context.Context) (able []raft.ServerID, why string) {
	if !w.hangs(ctx) {
		return nil, ""
	}
	if able = w.node.votersThat(w.canWrite); len(able) < w.node.quorum() {
		return nil, ""
	}
	return able, fmt.Sprintf("a write to its log had not returned after %v, while a majority could write", w.pending.Round(10*time.Millisecond))
}

// checkSlow returns the voters that keep up on much faster disks and a reason, if they have been a
// majority for slowFor and one of them is eligible to lead.
func (w *diskWatch) checkSlow() (able []raft.ServerID, why string) {
	n := w.node
	own, writes := n.raft.Disk()
	if w.slow == 0 {
		w.slowWrites, w.slowIndex = writes, n.applied().index
	}
	var theirs time.Duration
	if own.Typical >= slowWrite && !n.yielded.slow.active() && !lacksCPU(own.Typical) {
		able = n.votersThat(func(id raft.ServerID) bool {
			disk, asOf := n.raft.DiskOf(id)
			faster := !asOf.IsZero() && !n.peerState(id).Behind() && muchSlower(own, disk) && disk.Pending < own.Typical
			if faster {
				theirs = max(theirs, disk.Typical)
			}
			return faster
		})
	}
	if len(able) < n.quorum() {
		w.slow = 0
		return nil, ""
	}
	able = slices.DeleteFunc(able, func(id raft.ServerID) bool { return n.peerState(id).LastIndex < w.slowIndex })
	if w.slow += w.waited; w.slow < slowFor || writes < w.slowWrites+minSlowWrites || own.Last < slowWrite ||
		len(able) < n.quorum() || !slices.ContainsFunc(able, n.mayLead) {
		return nil, ""
	}
	return able, fmt.Sprintf("writes to its log took %v, and at most %v on a majority of the voters",
		own.Typical.Round(time.Millisecond), theirs.Round(100*time.Microsecond))
}

// muchSlower reports whether the disk a is slow, and b is much faster.
func muchSlower(a, b raftguard.Disk) bool {
	return a.Typical >= slowWrite && a.Typical >= slowFactor*b.Typical
}

// lacksCPU reports whether goroutines wait so long for a CPU that this could explain a write's
// duration. The load would follow leadership to the next node.
func lacksCPU(write time.Duration) bool {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began) > write/slowFactor
}

// hangs reports whether one write has been pending for long enough to act.
func (w *diskWatch) hangs(ctx context.Context) bool {
	n := w.node
	disk, writes := n.raft.Disk()
	if w.pending == 0 || writes != w.writes {
		w.writes, w.pending = writes, min(disk.Pending, w.waited)
		return false
	}
	if w.pending += w.waited; w.pending == probeAfter && n.hasOtherVoters() {
		w.probed, w.index = time.Now(), n.raft.LastIndex()
		w.probes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, hungAfter)
			defer cancel()
			_, _ = n.Propose(ctx, command.Noop()) // only the others' writes matter
		})
	}
	return w.pending >= hungAfter || w.pending >= overtakenAfter && !n.yielded.hung.active()
}

// canWrite reports whether a member is not behind, and its disk has kept working since the test began.
func (w *diskWatch) canWrite(id raft.ServerID) bool {
	p := w.node.peerState(id)
	if p.Behind() {
		return false
	}
	disk, asOf := w.node.raft.DiskOf(id)
	stored := p.LastIndex >= w.index
	if asOf.IsZero() {
		return stored && w.pending >= hungAfter
	}
	tested := asOf.Sub(w.probed)
	return (stored || w.pending >= hungAfter) && tested >= (w.pending-probeAfter)/2 && disk.Latency() < tested/2
}

// tooSlowToLead reports whether a member's disk hangs, or would probably lose it the election that a
// transfer starts: the voters campaign themselves if the candidate takes a heartbeat timeout to save
// its term and vote. If this node's disk is about as slow, the cluster gains nothing by keeping it.
func (n *Node) tooSlowToLead(id raft.ServerID) bool {
	own, _ := n.raft.Disk()
	disk, _ := n.raft.DiskOf(id)
	limit := max(slowWrite, n.cfg.Timing.HeartbeatTimeout/electionSyncs, 2*own.Typical, 2*own.Last)
	return disk.Latency() >= min(limit, hungAfter)
}

// checkDiskOf returns a [*Refusal] if a member is too slow to lead. It first tests such a disk with
// an entry, because its last write may be old or an exception.
func (n *Node) checkDiskOf(ctx context.Context, id raft.ServerID) error {
	if !n.tooSlowToLead(id) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Timing.HeartbeatTimeout)
	defer cancel()
	_, _ = n.Propose(ctx, command.Noop()) // only the member's write matters
	for n.tooSlowToLead(id) {
		if disk, _ := n.raft.DiskOf(id); !n.pause(ctx) {
			return &Refusal{Code: api.RefusedBehind, Detail: fmt.Sprintf("%s cannot lead while its disk takes %v per write, which is too slow to win an election: check what else uses that disk",
				id, disk.Latency().Round(time.Millisecond))}
		}
	}
	return nil
}

// hasSlowDisk reports whether a member is too slow to lead, or its disk is much slower than this node's.
func (n *Node) hasSlowDisk(id raft.ServerID) bool {
	own, _ := n.raft.Disk()
	disk, _ := n.raft.DiskOf(id)
	return n.tooSlowToLead(id) || muchSlower(disk, own)
}

// votersThat returns the other voters that respond and satisfy ok.
func (n *Node) votersThat(ok func(raft.ServerID) bool) (ids []raft.ServerID) {
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter && s.ID != n.raftID() && n.peerState(s.ID).Responds() && ok(s.ID) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// quorum returns how many voters are a majority.
func (n *Node) quorum() int { return peers.OthersNeeded("", n.servers()) }

// stepAside makes one of the given voters start an election. Unlike handOverTo, it needs neither this
// node's disk nor Raft's main loop, which the disk may block, and the voter need not have all entries.
// It calls asked if a voter has accepted.
func (n *Node) stepAside(ctx context.Context, able []raft.ServerID, asked func(term uint64, to raft.ServerID)) error {
	term := n.Term()
	select {
	case n.handingOver <- struct{}{}:
		defer func() { <-n.handingOver }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if n.deposed() { // a concurrent transfer has completed
		return nil
	}
	defer n.batcher.suspend()()
	n.finishProposals(ctx)
	if eligible := slices.DeleteFunc(slices.Clone(able), func(id raft.ServerID) bool { return !n.mayLead(id) }); len(eligible) > 0 {
		able = eligible
	}
	var target raft.Server
	var found bool
	n.awaitBriefly(ctx, n.cfg.Timing.HeartbeatTimeout/2, func() bool { // a target that lacks entries may lose
		target, found = n.mostUpToDate(func(id raft.ServerID) bool { return slices.Contains(able, id) })
		return found && n.peerState(target.ID).LastIndex >= n.raft.LastIndex()
	})
	if !found {
		return errors.New("no other voter answers")
	}
	err := raftguard.Wait(func() error {
		request := &raft.TimeoutNowRequest{RPCHeader: n.raft.Header()}
		return n.raft.Transport.TimeoutNow(target.ID, target.Address, request, new(raft.TimeoutNowResponse))
	}, transferTimeout)
	if err != nil {
		return fmt.Errorf("ask %s to lead: %w", target.ID, err)
	}
	n.awaitBriefly(ctx, transferTimeout, n.deposed)
	asked(term, target.ID) // first, so that waiting proposals learn of the target
	return nil
}

// awaitBriefly waits until done returns true, for at most the given time.
func (n *Node) awaitBriefly(ctx context.Context, longest time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	for !done() && n.pause(ctx) {
	}
}

// yielded remembers that this node has given up leadership because of its disk.
type yielded struct {
	last       atomic.Pointer[yield] // nil once the disk has recovered
	hung, slow yieldPause
}

// yield is one such transfer.
type yield struct {
	Event
	to     string
	writes uint64      // that the disk had completed
	pause  *yieldPause // of its reason
}

// yieldPause suspends one reason to give up leadership; see flapPause.
type yieldPause struct{ until atomic.Pointer[time.Time] }

func (p *yieldPause) active() bool {
	until := p.until.Load()
	return until != nil && time.Now().Before(*until)
}

// noteYield reports that this node has asked another to lead after term.
func (n *Node) noteYield(term uint64, to, why string, pause *yieldPause) {
	n.log.Warn("transferring leadership because of this node's disk", "to", to, "reason", why)
	e := Event{Kind: LeaderYielded, Member: n.cfg.ID, At: time.Now(), Term: term, Reason: why}
	_, writes := n.raft.Disk()
	n.yielded.last.Store(&yield{e, to, writes, pause})
	n.cfg.OnEvent(e)
}

// noteRecovery lets this node campaign as usual once its disk is fast again.
func (n *Node) noteRecovery() {
	last := n.yielded.last.Load()
	if last == nil {
		return
	}
	disk, writes := n.raft.Disk()
	if writes < last.writes+recoveryWrites || max(disk.Latency(), disk.Typical) >= slowWrite || !n.yielded.last.CompareAndSwap(last, nil) {
		return
	}
	n.log.Info("this node's disk has recovered")
	if time.Since(last.At) < suspectRecovery {
		until := time.Now().Add(flapPause)
		last.pause.until.Store(&until)
	}
}

// Yielded returns why this node has given up leadership because of its disk. It is empty if the node
// has not, or if the disk has recovered. Until then, the node is elected only if no other can be.
func (n *Node) Yielded() (reason string) {
	if last := n.yielded.last.Load(); last != nil {
		return last.Reason
	}
	return ""
}
