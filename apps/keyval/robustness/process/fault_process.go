//go:build linux

package process

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

// kill kills a process and restarts it.
func (inj *injector) kill(ctx context.Context, n *node) {
	inj.stopAndRestart(ctx, "kill", syscall.SIGKILL, n)
}

// killAll kills all nodes at once, so that the cluster must recover from its disks.
func (inj *injector) killAll(ctx context.Context) {
	for _, n := range inj.c.nodes {
		if !n.busy.TryLock() {
			return
		}
		defer n.busy.Unlock()
	}
	inj.stopAndRestart(ctx, "kill all", syscall.SIGKILL, inj.c.nodes...)
}

// restart shuts a process down gracefully and restarts it.
func (inj *injector) restart(ctx context.Context, n *node) {
	inj.stopAndRestart(ctx, "restart", syscall.SIGTERM, n)
}

// stopAndRestart stops nodes with a signal and restarts them after a while.
func (inj *injector) stopAndRestart(ctx context.Context, name string, by syscall.Signal, nodes ...*node) {
	from := inj.c.now()
	// A node that the previous fault has just started may not handle the signal yet.
	serving := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.serves() })
	inj.c.must(stop(by, nodes...))
	took := inj.c.now() - from
	for _, n := range serving {
		if by == syscall.SIGTERM && n.code() != 0 {
			inj.c.fail("%s was asked to stop, and exited with status %d: %s", n.ID, n.code(), n.Current().LastWords())
		}
	}
	tick.Sleep(ctx, inj.between(0, 3*time.Second))
	for _, n := range nodes {
		inj.c.must(n.start())
	}
	inj.c.record(name, names(nodes), from, fmt.Sprintf("ended after %v", took.Round(time.Millisecond)))
}

// must records err, if any, as a failure of the run.
func (c *Cluster) must(err error) {
	if err != nil {
		c.fail("%v", err)
	}
}

// pause suspends a process for longer than a leader lease. When it resumes, stale
// responses are waiting for it.
func (inj *injector) pause(ctx context.Context, n *node) {
	from := inj.c.now()
	n.signal(syscall.SIGSTOP)
	tick.Sleep(ctx, inj.between(300*time.Millisecond, 5*time.Second))
	n.signal(syscall.SIGCONT)
	inj.c.record("pause", n.ID, from, "")
}

// replace deletes a member's data. The node that returns under its name is a new member
// and may vote only once it has caught up. Until then, no other node may lose its disk.
func (inj *injector) replace(_ context.Context, n *node) {
	if !inj.c.disks.TryLock() {
		return
	}
	defer inj.c.disks.Unlock()
	from := inj.c.now()
	inj.c.must(stop(syscall.SIGKILL, n))
	inj.c.renew(n)
	inj.c.record("replace", n.ID, from, "")
}

// renew starts a node with an empty data directory and waits until it is a voter again.
func (c *Cluster) renew(n *node) {
	c.must(os.RemoveAll(n.Dir))
	n.generations++
	c.must(n.start())
	c.must(c.awaitVoter(context.Background(), n))
}

// drain keeps a node from leading for a while, as an operator would before a restart.
// Other faults continue, so the node may have to lead anyway.
func (inj *injector) drain(ctx context.Context) {
	n := inj.c.nodes[inj.rand.IntN(len(inj.c.nodes))]
	from, note := inj.c.now(), ""
	if err := inj.c.setDrained(ctx, n, true); err != nil {
		note = "it was refused: " + err.Error()
	} else {
		tick.Sleep(ctx, inj.between(time.Second, 4*time.Second))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), nodeTimeout)
	defer cancel()
	for inj.c.setDrained(ctx, n, false) != nil { // it may be down or being replaced
		if !tick.Sleep(ctx, pollInterval) {
			inj.c.fail("%s could not be undrained", n.ID)
			return
		}
	}
	inj.c.record("drain", n.ID, from, note)
}

func (c *Cluster) setDrained(ctx context.Context, n *node, drained bool) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := c.client.ChangeMember(ctx, n.ID, api.MemberChange{Drained: &drained})
	return err
}
