package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Propose puts c into the log and returns its result once it is committed by a
// quorum, durably, and applied here. Only the leader can: elsewhere the error is
// a *[NotLeaderError] or [ErrNoLeader]. These, [ErrBusy] and [ErrClosed] mean
// that c was certainly not proposed; [ErrUnknownOutcome] that it may have been
// applied, or may yet be. A command that the state machine refused has its
// reason in the result's Err. Most renewals of leases need no place in the log.
func (n *Node) Propose(ctx context.Context, c *pb.Command) (fsm.Result, error) {
	if c.GetConfigure() != nil {
		// Only an entry of version 5 records that a setting is explicit, and a new leader raises
		// the version before it is established.
		n.leads(ctx)
	}
	r, err := n.proposeAtOnce(ctx, c)
	if errors.Is(err, command.ErrTooNew) && n.leads(ctx) {
		// Before a leader is established, it has the cluster use what all members know.
		return n.proposeAtOnce(ctx, c)
	}
	return r, err
}

func (n *Node) proposeAtOnce(ctx context.Context, c *pb.Command) (fsm.Result, error) {
	// A client that has written nothing yet does not know how many requests were
	// answered. It is told without a place in the log, by a leader that has applied what
	// others answered before.
	if c.GetEarliestAnswer() == 1 && n.raft.State() == raft.Leader && n.established.Load() == n.Term() {
		if r, refused := n.state().Forgot(c); refused {
			return r, nil
		}
	}
	if onlyRenews(c) {
		if r, done, err := n.renew(ctx, c); done || err != nil {
			return r, err
		}
	}
	results, err := n.ProposeAll(ctx, []*pb.Command{c})
	if err != nil {
		return fsm.Result{}, err
	}
	return results[0], nil
}

// ProposeAll is [Node.Propose] for commands that came together: a hundred or so,
// since they share a log entry. Each succeeds or fails by itself, and has its
// result; an error is that of all.
func (n *Node) ProposeAll(ctx context.Context, commands []*pb.Command) ([]fsm.Result, error) {
	if n.raft.State() != raft.Leader {
		return nil, n.notLeader(ctx)
	}
	if slices.ContainsFunc(commands, canWait) && n.batcher.overloaded() {
		return nil, ErrBusy
	}
	commands = n.withLeaseIDs(commands)
	propose := n.batcher.propose
	if slices.ContainsFunc(commands, func(c *pb.Command) bool { return n.lacks(c) != nil }) {
		propose = func(ctx context.Context, c ...*pb.Command) ([]fsm.Result, error) { return n.proposeAllowed(ctx, c) }
	}
	results, err := propose(ctx, commands...)
	if err != nil {
		return nil, n.proposalError(ctx, err)
	}
	// What is committed in this term was applied after everything before it.
	if !n.caughtUp.Load() {
		n.caughtUp.Store(true)
	}
	return results, nil
}

// proposalError says of raft's errors whether the command may be in the log.
// What is not known to have been refused counts as unknown.
func (n *Node) proposalError(ctx context.Context, err error) error {
	switch {
	case errors.Is(err, ErrUnknownOutcome), errors.Is(err, ErrBusy), errors.Is(err, ErrClosed), errors.Is(err, command.ErrTooNew):
		return err
	case errors.Is(err, raft.ErrNotLeader):
		return n.notLeader(ctx)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: leadership is moving to another node", ErrNoLeader)
	default:
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
}

// notLeader is the error of a request that only the leader can serve. While this node hands over, it
// waits to say who that is.
func (n *Node) notLeader(ctx context.Context) error {
	for len(n.handingOver) > 0 && n.pause(ctx) {
	}
	leader, ok := n.Leader()
	if !ok || leader.ID == n.cfg.ID {
		return ErrNoLeader
	}
	return &NotLeaderError{Leader: leader}
}

// Get reads key from this node's state, which may be behind the leader's.
func (n *Node) Get(key []byte) Read {
	return n.read(n.state().Get(key))
}

func (n *Node) read(kv fsm.KeyValue, revision uint64, found bool) Read {
	return Read{
		Value:          kv.Value,
		Found:          found,
		CreateRevision: kv.CreateRevision,
		ModRevision:    kv.ModRevision,
		Version:        kv.Version,
		Lease:          kv.Lease,
		Revision:       revision,
		Term:           n.Term(),
	}
}

const (
	// longestBacklog is how long a write may be expected to wait for those before it.
	// One that would wait longer is refused at once: its client knows sooner, and what is
	// accepted is answered in time however many come.
	longestBacklog = 750 * time.Millisecond

	// leastBacklog is how many full entries a node takes whatever the pace seems to be: a
	// moment without processor time looks like a slow disk.
	leastBacklog = 2

	// An entry is late when it took so much longer than others did of late, but for
	// those of a quorum farther away than any.
	late          = 50 * time.Millisecond
	farthest      = 250 * time.Millisecond
	latencyWindow = 5 * time.Second

	// paceWindow is over about how long the pace is measured.
	paceWindow = time.Second
)

// pace is how fast entries are answered while they are late. Only then it shows what
// the cluster can do, and not how much it is asked to.
type pace struct {
	last    time.Time // when an entry was answered
	late    bool      // it was
	busy    time.Duration
	entries float64 // full ones, answered in that time

	longest time.Duration // between two answers in that time
	after   float64       // what was answered then

	since            time.Time     // of the present window
	shortest, before time.Duration // latency in it, and in the one before
}

// answered notes the answer to what is part of a full entry.
func (p *pace) answered(part float64, took time.Duration, now time.Time) {
	if now.Sub(p.since) > latencyWindow {
		p.since, p.before, p.shortest = now, p.shortest, took
	}
	p.shortest = min(p.shortest, took)
	wasLate := p.late
	p.late = took > late+min(p.shortest, p.before, farthest)
	pause := now.Sub(p.last)
	p.last = now
	if !p.late || !wasLate {
		p.forget()
		return
	}
	p.busy += pause
	p.entries += part
	if pause > p.longest {
		p.longest, p.after = pause, part
	}
	if p.busy > paceWindow {
		p.busy /= 2
		p.entries /= 2
		p.longest /= 2
		p.after /= 2
	}
}

// forget drops what was measured: those who ask were too few to show what can be done.
func (p *pace) forget() { p.busy, p.entries, p.longest, p.after = 0, 0, 0, 0 }

// expected is how long it takes to answer so many full entries, 0 if nothing is late. The
// longest pause does not count: a disk that hangs once is not slow.
func (p *pace) expected(entries float64) time.Duration {
	if p.entries <= p.after {
		return 0
	}
	return time.Duration(float64(p.busy-p.longest) * entries / (p.entries - p.after))
}

// canWait says whether an overloaded node may refuse c: what clients write is most of the
// load, and can be sent again. Leases that are not kept would take locks away, and the
// node's own commands keep the cluster going.
func canWait(c *pb.Command) bool { return c.GetWrite() != nil || c.GetTxn() != nil }

// overloaded says whether what is proposed now would be answered too late. This is load
// shedding: ProposeAll refuses it with ErrBusy.
func (b *batcher) overloaded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.backlog > leastBacklog && b.pace.expected(b.backlog) > longestBacklog
}

// part is how much of a full entry commands of that size are.
func (b *batcher) part(commands, size int) float64 {
	return max(float64(commands)/float64(b.most), float64(size)/maxEntryBytes)
}
