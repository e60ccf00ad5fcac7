package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/membership"
	"github.com/forkbikash/keyval/core/node"
)

// peers asks the other machines what the program asks them, in its way.
func (m *machine) peers() *membership.Client {
	return &membership.Client{
		HTTP: &http.Client{Transport: m.sim.client(m.id)}, Log: m.sim.logger(m.id), Self: []string{m.httpAddr()},
		Lookup: func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("there is no DNS") },
	}
}

// admit has the cluster add a machine whose disk is empty. Only then may it run.
func (c *cluster) admit(ctx context.Context, m *machine) error {
	r := m.config(&process{machine: m}).Record()
	r.Announce = true
	err := m.peers().JoinVia(ctx, c.endpoints(), r)
	if err == nil {
		m.enter()
	}
	return err
}

// settle asks until a node votes that has joined.
func (p *process) settle() {
	m := p.machine
	if err := m.peers().JoinVia(p.ctx, m.sim.endpoints(), p.node.Record()); err != nil && p.ctx.Err() == nil {
		m.sim.trace("%s does not settle: %v", m.id, err)
	}
}

// keep looks after the node's place in the cluster, until the process ends. That of a
// node which was removed does.
func (p *process) keep() {
	m, peers := p.machine, p.machine.peers()
	peers.Log = slog.New(slog.DiscardHandler) // clocks differ, and it would warn of that
	m.sim.running.Go(func() { membership.CompareStates(p.ctx, p.node, peers) })
	k := membership.Keeper{Node: p.node, Client: peers, Addrs: m.sim.endpoints(), Patience: 3 * time.Second, Returns: true}
	k.Run(p.ctx)
	if p.ctx.Err() != nil || !m.kill(p) {
		return
	}
	m.sim.trace("%s was removed", m.id)
	if !m.sim.loses(m) {
		m.sim.giveUp(m, errors.New("it was removed"))
	}
}

// drainOne has a member leave it to others to lead for a while.
func (c *cluster) drainOne() (string, func()) {
	m := c.anyone()
	c.running.Go(func() {
		c.change(m, "drained", func(ctx context.Context, n *node.Node) error { return n.SetDrained(ctx, m.id, true) })
		c.outlast()
		c.change(m, "drained no more", func(ctx context.Context, n *node.Node) error { return n.SetDrained(ctx, m.id, false) })
	})
	return m.id, nil
}

// demoteOne takes a member's vote for a while. No disk may be lost meanwhile, for all other voters
// may be needed.
func (c *cluster) demoteOne() (string, func()) {
	m := c.anyone()
	if !c.claim(m) {
		return "", nil
	}
	c.running.Go(func() {
		c.change(m, "demoted", func(ctx context.Context, n *node.Node) error { return n.SetVoting(ctx, m.id, false) })
		c.outlast()
		c.change(m, "promoted", func(ctx context.Context, n *node.Node) error { return n.SetVoting(ctx, m.id, true) })
		c.releaseWhole(m)
	})
	return m.id, nil
}

// change asks whoever leads until a member is as it is to be, or the run is over.
func (c *cluster) change(m *machine, as string, ask func(context.Context, *node.Node) error) {
	for !c.isOver() {
		if p := c.leader(); p != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			err := ask(ctx, p.node)
			cancel()
			if err == nil {
				c.trace("%s is %s", m.id, as)
				return
			}
			c.trace("%s is not %s yet: %v", m.id, as, err)
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// claim takes the right to lose a disk. One at a time may be, and only while all
// machines vote: a cluster promises nothing if a quorum forgets, and stands still if
// the one that is gone was needed.
func (c *cluster) claim(m *machine) bool {
	all, _ := c.allVote()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !all || c.losing != nil {
		return false
	}
	c.losing = m
	return true
}

func (c *cluster) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.losing = nil
}

// releaseWhole gives the right back once the machine runs and votes, with nothing on
// its disk that could be found damaged later.
func (c *cluster) releaseWhole(m *machine) {
	for !c.isOver() {
		if all, _ := c.allVote(); all && m.process() != nil && !m.disk.Load().isDamaged() {
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	c.release()
}

// replaceOne removes a member, and has a node with an empty disk join in its place.
func (c *cluster) replaceOne() (string, func()) {
	m, leader := c.anyone(), c.leader()
	if leader == nil || m.process() == nil || !c.claim(m) {
		return "", nil
	}
	c.running.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := leader.node.Remove(ctx, m.id, false); err != nil {
			c.trace("%s is not removed: %v", m.id, err)
			if !errors.Is(err, node.ErrUnknownOutcome) {
				c.release()
				return
			}
		}
		c.replace(m)
		c.releaseWhole(m)
	})
	return m.id, nil
}

// damageOne flips a bit of the log on a disk, whose process is then killed.
func (c *cluster) damageOne() (string, func()) {
	return c.damaged(func(m *machine) string {
		if index := m.disk.Load().damage(c.rand); index > 0 {
			return fmt.Sprintf("entry %d of %s", index, m.id)
		}
		return ""
	})
}

// mislabelOne flips a bit of what a machine's newest snapshot says that it is.
func (c *cluster) mislabelOne() (string, func()) {
	return c.damaged(func(m *machine) string { return m.mislabel(c.rand) })
}

// damaged does some damage to a machine whose process is killed. It says of what, and
// nothing if there was nothing to damage.
func (c *cluster) damaged(do func(*machine) string) (string, func()) {
	m := c.anyone()
	if m.process() == nil || !c.claim(m) {
		return "", nil
	}
	c.mu.Lock()
	what := do(m)
	c.mu.Unlock()
	if what == "" || !m.kill(m.current()) {
		c.release()
		return "", nil
	}
	c.running.Go(func() {
		c.restart(m)
		c.releaseWhole(m)
	})
	return what, nil
}

// replace gives a machine an empty disk, and has it join again. Nothing starts there
// before it is admitted, as in the program: a node that has forgotten what it stored
// must not vote as the one that it was.
func (c *cluster) replace(m *machine) {
	if !m.leave() {
		return
	}
	m.disk.Store(newDisk(m.disk.Load().monotonic, c.config.DisksLie))
	m.incarnation += 1000
	m.snaps = c.newSnapshots(m)
	c.trace("%s begins anew", m.id)
	for !c.isOver() {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		err := c.admit(ctx, m)
		cancel()
		if err == nil {
			break
		}
		c.trace("%s is not admitted: %v", m.id, err)
		time.Sleep(time.Second)
	}
	c.restart(m)
}
