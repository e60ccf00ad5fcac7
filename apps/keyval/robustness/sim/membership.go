package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/core/node"
)

// peers returns a membership client like the one that the keyval program uses.
func (m *machine) peers() *membership.Client {
	return &membership.Client{
		HTTP: &http.Client{Transport: m.sim.client(m.host)}, Log: m.sim.logger(m.host), Lookup: m.lookup,
		Self: []string{m.httpAddr(), m.currentPlace().httpAddr()},
	}
}

// admit asks the cluster to add a machine with an empty disk. The machine may run only
// after that.
func (c *cluster) admit(ctx context.Context, m *machine) error {
	r := m.config(&process{machine: m, place: m.currentPlace()}).Record()
	r.Announce = true
	err := m.peers().JoinVia(ctx, c.endpoints(), r)
	if err == nil {
		m.enter()
	}
	return err
}

// settle repeats the join request until the new node is a voter.
func (p *process) settle() {
	m := p.machine
	if err := m.peers().JoinVia(p.ctx, m.sim.endpoints(), p.node.Record()); err != nil && p.ctx.Err() == nil {
		m.sim.trace("%s did not settle: %v", m.id, err)
	}
}

// keep maintains the node's membership until the process ends. If the node is removed from
// the cluster, keep kills the process.
func (p *process) keep() {
	m, peers := p.machine, p.machine.peers()
	peers.Log = slog.New(slog.DiscardHandler) // it would warn about clock skew
	m.sim.running.Go(func() { membership.CompareStates(p.ctx, p.node, peers) })
	k := membership.Keeper{Node: p.node, Client: peers, Addrs: m.join, LeaderTimeout: 3 * time.Second, Restarted: true}
	k.Run(p.ctx)
	if p.ctx.Err() != nil || !m.kill(p) {
		return
	}
	m.sim.trace("%s was removed", m.id)
	if !m.sim.loses(m) {
		m.sim.reportDown(m, errors.New("it was removed"))
	}
}

// drainOne drains a member for a while, so that it avoids leadership.
func (c *cluster) drainOne() (string, func()) {
	m := c.randomMachine()
	c.running.Go(func() {
		c.change(m, "drained", func(ctx context.Context, n *node.Node) error { return n.SetDrained(ctx, m.id, true) })
		c.awaitFaultEnd()
		c.change(m, "drained no more", func(ctx context.Context, n *node.Node) error { return n.SetDrained(ctx, m.id, false) })
	})
	return m.id, nil
}

// demoteOne makes a member a non-voter for a while. No disk may be lost in the meantime,
// because all other voters may be needed.
func (c *cluster) demoteOne() (string, func()) {
	m := c.randomMachine()
	if !c.claim(m) {
		return "", nil
	}
	c.running.Go(func() {
		c.change(m, "demoted", func(ctx context.Context, n *node.Node) error { return n.SetVoting(ctx, m.id, false) })
		c.awaitFaultEnd()
		c.change(m, "promoted", func(ctx context.Context, n *node.Node) error { return n.SetVoting(ctx, m.id, true) })
		c.releaseWhenHealthy(m)
	})
	return m.id, nil
}

// change retries a membership change at the current leader until it succeeds or the run
// ends.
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

// claim reserves the right to lose m's disk. Only one disk may be lost at a time, and only
// while all machines are voters: a cluster guarantees nothing if a quorum loses its data,
// and it stalls if the lost node was needed for a quorum.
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

// releaseWhenHealthy releases the claim once the machine is a running voter with no latent
// damage on its disk.
func (c *cluster) releaseWhenHealthy(m *machine) {
	for !c.isOver() {
		if all, _ := c.allVote(); all && m.process() != nil && !m.disk.Load().isDamaged() {
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	c.release()
}

// replaceOne removes a member and replaces it with a node that has an empty disk.
func (c *cluster) replaceOne() (string, func()) {
	m, leader := c.randomMachine(), c.leader()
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
		c.releaseWhenHealthy(m)
	})
	return m.id, nil
}

// damageOne flips a bit in a machine's log and kills its process.
func (c *cluster) damageOne() (string, func()) {
	return c.damaged(func(m *machine) string {
		if index := m.disk.Load().damage(c.rand); index > 0 {
			return fmt.Sprintf("entry %d of %s", index, m.id)
		}
		return ""
	})
}

// mislabelOne flips a bit in the metadata of a machine's newest snapshot.
func (c *cluster) mislabelOne() (string, func()) {
	return c.damaged(func(m *machine) string { return m.mislabel(c.rand) })
}

// damaged applies do to a machine, then kills and restarts its process. It returns a
// description of the damage, which is empty if there was nothing to damage.
func (c *cluster) damaged(do func(*machine) string) (string, func()) {
	m := c.randomMachine()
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
		c.releaseWhenHealthy(m)
	})
	return what, nil
}

// replace gives a machine an empty disk and rejoins it. As in the keyval program, the node
// does not start until it is admitted: a node that has lost its data must not vote under
// its old identity.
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
