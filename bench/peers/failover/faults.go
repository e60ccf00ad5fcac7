package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
)

// A scenario is a fault on a cluster of some size.
type scenario struct {
	name  string
	nodes int
	// inject causes the fault and repairs it. It returns the time up to which gaps count.
	inject    func(ctx context.Context, c *cluster, w *writer, leader int) (until time.Time, err error)
	once      bool          // one fault is enough for a turn, because it stops every member
	kills     bool          // the calls that the leader has received die with it
	syncDelay time.Duration // added to each sync of every member
}

var scenarios = []scenario{
	{name: "crash", nodes: 3, inject: crash, kills: true},
	{name: "crash", nodes: 5, inject: crash, kills: true},
	{name: "slow-sync-crash", nodes: 3, inject: crash, kills: true, syncDelay: 100 * time.Millisecond},
	{name: "freeze", nodes: 3, inject: freeze},
	{name: "rolling-restart", nodes: 3, inject: rollingRestart, once: true},
}

const (
	// settleTime is how long all members run before a fault. It exceeds the election timeout of both
	// stores, within which a member that has just started may refuse to vote.
	settleTime = 2 * time.Second
	// freezeTime is how long a leader is frozen, unless the store needs longer to replace it.
	freezeTime = 2 * time.Second
)

// An outage is the time in which a fault may interrupt writes.
type outage struct {
	from, until time.Time
	killed      string // the client address of the member that was killed, if any
}

// run injects the fault several times.
func (sc scenario) run(ctx context.Context, c *cluster, w *writer, faults int) ([]outage, error) {
	if sc.once {
		faults = 1
	}
	outages := make([]outage, faults)
	for i := range outages {
		settle(ctx)
		leader, err := c.Leader(ctx)
		if err != nil {
			return nil, err
		}
		if sc.kills {
			outages[i].killed = c.Nodes[leader].HTTP
		}
		outages[i].from = time.Now()
		if outages[i].until, err = sc.inject(ctx, c, w, leader); err != nil {
			return nil, err
		}
	}
	return outages, nil
}

// settle waits for settleTime, and for a random part of a heartbeat interval.
func settle(ctx context.Context) { tick.Sleep(ctx, settleTime+rand.N(100*time.Millisecond)) }

// crash kills the leader, and starts it again once writes succeed.
func crash(ctx context.Context, c *cluster, w *writer, leader int) (until time.Time, err error) {
	c.Nodes[leader].Kill()
	if err := w.awaitSuccess(ctx); err != nil {
		return until, err
	}
	until = time.Now()
	return until, c.restart(ctx, leader)
}

// freeze pauses the leader's process. Its connections stay open, like those of a machine without power.
func freeze(ctx context.Context, c *cluster, w *writer, leader int) (until time.Time, err error) {
	resume, err := pause(c.Nodes[leader].PID())
	if err != nil {
		return until, err
	}
	tick.Sleep(ctx, freezeTime)
	err = w.awaitSuccess(ctx)
	until = time.Now()
	return until, errors.Join(err, resume(), c.AwaitMember(ctx, leader))
}

// rollingRestart shuts each member down gracefully and starts it again, beginning with the leader.
func rollingRestart(ctx context.Context, c *cluster, w *writer, leader int) (until time.Time, err error) {
	for step := range c.Nodes {
		if step > 0 {
			settle(ctx)
		}
		i := (leader + step) % len(c.Nodes)
		c.Nodes[i].Stop(servers.Patience)
		if err := c.restart(ctx, i); err != nil {
			return until, err
		}
	}
	err = w.awaitSuccess(ctx)
	return time.Now(), err
}
