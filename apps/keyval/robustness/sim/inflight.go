package sim

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// These faults replace a leader while writes are in flight.

// gatherWrites is how long they let such writes accumulate.
const gatherWrites = 700 * time.Millisecond

// delayForwards holds a follower's writes back until their leader has handed over and leads again.
func (c *cluster) delayForwards() (string, func()) {
	p, follower := c.leader(), c.randomMachine()
	if p == nil || follower == p.machine {
		return "", nil
	}
	c.web.cut(follower.id, p.machine.id, true)
	defer c.web.cut(follower.id, p.machine.id, false)
	time.Sleep(gatherWrites)
	c.running.Go(p.node.HandOver)
	time.Sleep(time.Second)
	if next := c.leader(); next != nil {
		c.moveLeadership(next.node, p.machine)
		time.Sleep(c.between(0, 500*time.Millisecond))
	}
	return follower.id + " to " + p.machine.id, nil
}

func (c *cluster) moveLeadership(from *node.Node, to *machine) {
	c.running.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, _ = from.MoveLeadership(ctx, to.id) // other faults may prevent it
	})
}

// hideForwards lets a leader apply a follower's writes, without the follower hearing of them. It gets
// them from the next leader, half of the time in a snapshot.
func (c *cluster) hideForwards() (string, func()) {
	p, follower := c.leader(), c.randomMachine()
	if p == nil || follower == p.machine {
		return "", nil
	}
	c.cut(p.machine.id, follower.id, true)
	time.Sleep(gatherWrites)
	if c.draw(2) == 0 {
		c.purge()
		time.Sleep(c.between(time.Second, 5*time.Second))
	}
	c.running.Go(p.node.HandOver)
	time.Sleep(time.Second)
	return follower.id + " to " + p.machine.id, func() { c.cut(p.machine.id, follower.id, false) }
}

// interruptLeader replaces a leader while the followers are storing its entries, and lets it hear of
// that at once.
func (c *cluster) interruptLeader() (string, func()) {
	_, restore := setDisks(c.machines, 80*time.Millisecond)
	time.Sleep(gatherWrites)
	what, reconnect := c.resetLeader()
	if restore(); reconnect != nil {
		c.elections.stood.await(time.Second)
		reconnect()
	}
	return what, nil
}
