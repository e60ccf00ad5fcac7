package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/rafttransport"
)

// busy wraps the transport of a node whose processor has other work. Computation takes no
// virtual time, so a goroutine normally checks a condition and acts on it before anything
// else can happen. busy inserts delays in between, wherever Raft encodes or decodes an
// address: Raft does so in the middle of each request and response, without holding a
// lock. It also fails requests whose address the process cannot look up or reach.
type busy struct {
	rafttransport.Transport
	raft.WithPreVote
	watcher
	machine *machine
	route   func(raft.ServerAddress) error
}

func (p *process) busy(t rafttransport.Transport) rafttransport.Transport {
	return busy{t, t.(raft.WithPreVote), watcher{t.(rafttransport.PeerWatcher), p}, p.machine, p.route}
}

// EncodePeer implements raft.Transport.
func (b busy) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	b.machine.yield()
	return b.Transport.EncodePeer(id, addr)
}

// DecodePeer implements raft.Transport.
func (b busy) DecodePeer(addr []byte) raft.ServerAddress {
	b.machine.yield()
	return b.Transport.DecodePeer(addr)
}

// AppendEntries implements raft.Transport. Raft opens a pipeline or sends a snapshot only after it has
// succeeded.
func (b busy) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := b.route(target); err != nil {
		return err
	}
	b.machine.sim.missed.hold(b.machine.id, string(id), args)
	return b.Transport.AppendEntries(id, target, args, resp)
}

// RequestVote implements raft.Transport.
func (b busy) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := b.route(target); err != nil {
		return err
	}
	if next, _ := b.machine.sim.missed.by(b.machine.id, string(id)); next != nil {
		return errRefused
	}
	return b.Transport.RequestVote(id, target, args, resp)
}

// RequestPreVote implements raft.WithPreVote. A node that misses an election cannot campaign, which
// would bring it to the term that it missed.
func (b busy) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := b.route(target); err != nil {
		return err
	}
	if b.machine.sim.missed.isMissedBy(b.machine.id) {
		return errRefused
	}
	return b.WithPreVote.RequestPreVote(id, target, args, resp)
}

// TimeoutNow implements raft.Transport. Half of the time, the network delivers a late
// duplicate, possibly under a different leader.
func (b busy) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if c := b.machine.sim; !c.isOver() && c.draw(2) == 0 {
		c.running.Go(func() {
			for late := c.between(0, time.Minute); late > 0 && !c.isOver(); {
				begun := time.Now()
				c.elections.deposed.await(late)
				time.Sleep(c.soon())
				if late -= time.Since(begun); !c.isCut([2]string{b.machine.id, string(id)}) {
					break
				}
			}
			c.trace("late TimeoutNow from %s to %s", b.machine.id, id)
			_ = b.Transport.TimeoutNow(id, target, args, new(raft.TimeoutNowResponse)) // the response is not needed
		})
	}
	return b.Transport.TimeoutNow(id, target, args, resp)
}

// yield sometimes sleeps, to simulate waiting for a busy processor.
func (m *machine) yield() {
	if limit := m.taken.Load(); limit > 0 && m.sim.draw(4) == 0 {
		time.Sleep(m.sim.between(0, time.Duration(limit)))
	}
}

// applying is called on the state machine's goroutine for each change of settings or members.
func (m *machine) applying(node.Change) { time.Sleep(time.Duration(m.applyDelay.Load())) }

func setApplyDelay(of []*machine, delay time.Duration) {
	for _, m := range of {
		m.applyDelay.Store(int64(delay))
	}
}

// slowCommand returns a command that changes nothing, and takes machine.applyDelay to apply.
func slowCommand() *commandpb.Command {
	return command.Configure(&commandpb.Settings{HistoryRevisions: new(uint64(historyRevisions))})
}

// applySlowly commits an entry that one node, or all nodes, take seconds to apply.
func (c *cluster) applySlowly() (string, func()) {
	of, delay := c.machines, c.between(200*time.Millisecond, 4*time.Second)
	if c.draw(2) == 0 {
		of = []*machine{c.randomMachine()}
	}
	setApplyDelay(of, delay)
	c.running.Go(func() { c.propose(context.Background(), slowCommand()) })
	return fmt.Sprintf("%d from %s on take %v", len(of), of[0].id, delay), func() { setApplyDelay(of, 0) }
}

// takeProcessors makes one node, or all nodes, occasionally wait for the processor.
func (c *cluster) takeProcessors() (string, func()) {
	of, limit := c.machines, c.between(time.Millisecond, 100*time.Millisecond)
	if c.draw(2) == 0 {
		of = []*machine{c.randomMachine()}
	}
	set := func(limit time.Duration) {
		for _, m := range of {
			m.taken.Store(int64(limit))
		}
	}
	set(limit)
	return fmt.Sprintf("%d from %s on, for up to %v", len(of), of[0].id, limit), func() { set(0) }
}
