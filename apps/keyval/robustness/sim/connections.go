package sim

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// watcher gives a process's transport the methods of rafttransport.PeerWatcher. memtransport reports only
// peers that close, and all of them. The faults in this file add false reports, and withhold true ones.
type watcher struct {
	inner rafttransport.PeerWatcher
	owner *process
}

// WatchPeers implements rafttransport.PeerWatcher.
func (w watcher) WatchPeers(lost func(raft.ServerID)) {
	m := w.owner.machine
	notice := func(id raft.ServerID) {
		if !m.halfOpen.Load() {
			lost(id)
		}
	}
	m.lost.Store(&notice)
	w.inner.WatchPeers(notice)
}

// Probe implements rafttransport.PeerWatcher.
func (w watcher) Probe(id raft.ServerID, target raft.ServerAddress) error {
	if err := w.owner.route(target); err != nil {
		return err
	}
	return w.inner.Probe(id, target)
}

// reset tells to that its connections from another machine have ended.
func reset(from, to *machine) {
	if lost := to.lost.Load(); lost != nil && from != to {
		(*lost)(raft.ServerID(from.id))
	}
}

// resetAll ends all connections between the nodes. New ones succeed.
func (c *cluster) resetAll() (string, func()) {
	for _, from := range c.machines {
		for _, to := range c.machines {
			reset(from, to)
		}
	}
	return "all", nil
}

// refuse ends the connections between two machines, and refuses new ones.
func (c *cluster) refuse(a, b *machine) {
	c.net.Refuse(a.id, b.id)
	c.net.Refuse(b.id, a.id)
	reset(a, b)
	reset(b, a)
}

// resetLeader makes the leader look dead to the other nodes, while it still serves clients.
func (c *cluster) resetLeader() (string, func()) {
	p := c.leader()
	if p == nil {
		return "", nil
	}
	c.cutOff(p.machine, true)
	for _, m := range c.machines {
		if m != p.machine {
			c.refuse(p.machine, m)
		}
	}
	c.elections.deposed.fire()
	return p.machine.id, func() { c.cutOff(p.machine, false) }
}

// leaveHalfOpen keeps a node from noticing that its connections have ended, and then kills or resets the leader.
func (c *cluster) leaveHalfOpen() (string, func()) {
	m, end := c.randomMachine(), func() {}
	m.halfOpen.Store(true)
	if p := c.leader(); p != nil && c.draw(2) == 0 {
		p.end()
	} else if _, reconnect := c.resetLeader(); reconnect != nil {
		end = reconnect
	}
	return "on " + m.id, func() {
		m.halfOpen.Store(false)
		end()
	}
}

// The conditions below must cause no election.

// repeat calls do every few seconds, until the episode ends.
func (e *episode) repeat(do func()) {
	e.running.Go(func() {
		for tick.Sleep(e.ctx, e.between(2*time.Second, 5*time.Second)) {
			do()
		}
	})
}

func (e *episode) resetRepeatedly() string {
	e.repeat(func() { e.resetAll() })
	return "all"
}

// breakLink keeps cutting the link between the leader and one follower, with a reset or silently. The latter
// is what a follower finds after a pause.
func (e *episode) breakLink() string {
	if e.conditions > 0 {
		return ""
	}
	m := e.afflictFollower()
	e.repeat(func() {
		if e.draw(2) == 0 {
			e.refuse(e.first, m)
		} else {
			e.net.SetLink(e.first.id, m.id, memtransport.Link{Latency: 700 * time.Millisecond})
		}
		time.Sleep(700 * time.Millisecond)
		e.net.Reconnect(e.first.id, m.id)
		e.net.SetLink(e.first.id, m.id, memtransport.Link{})
	})
	return fmt.Sprintf("between %s and %s", e.first.id, m.id)
}

// restartProxy keeps restarting a proxy that carries all links. It is back before Raft's leader would step down.
// New calls fail meanwhile. Cutting the links would lose those in flight, without the error that a reset gives.
func (e *episode) restartProxy() string {
	if e.conditions > 0 {
		return ""
	}
	e.latency += time.Second
	e.repeat(func() {
		e.proxyDown.Store(true)
		e.resetAll()
		time.Sleep(e.between(30*time.Millisecond, 60*time.Millisecond))
		e.proxyDown.Store(false)
	})
	return "of all links"
}
