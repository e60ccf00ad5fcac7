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
)

// kill ends a process without warning and starts it again.
func (s *storm) kill(ctx context.Context, n *node) {
	s.away(ctx, "kill", syscall.SIGKILL, n)
}

// killAll does it to all nodes at once, so that the cluster lives by its disks.
func (s *storm) killAll(ctx context.Context) {
	for _, n := range s.c.nodes {
		if !n.busy.TryLock() {
			return
		}
		defer n.busy.Unlock()
	}
	s.away(ctx, "kill all", syscall.SIGKILL, s.c.nodes...)
}

// restart ends a process as an administrator does.
func (s *storm) restart(ctx context.Context, n *node) {
	s.away(ctx, "restart", syscall.SIGTERM, n)
}

// away ends nodes with a signal, and starts them after a while.
func (s *storm) away(ctx context.Context, name string, by syscall.Signal, nodes ...*node) {
	from := s.c.now()
	// One that the fault before started a moment ago may not know the signal yet.
	serving := slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return !n.serves() })
	s.c.must(stop(by, nodes...))
	took := s.c.now() - from
	for _, n := range serving {
		if by == syscall.SIGTERM && n.code != 0 {
			s.c.fail("%s was asked to end, and did with %d: %s", n.id, n.code, n.lastWords())
		}
	}
	wait(ctx, s.between(0, 3*time.Second))
	for _, n := range nodes {
		s.c.must(n.start())
	}
	s.c.record(name, names(nodes), from, fmt.Sprintf("ended after %v", took.Round(time.Millisecond)))
}

// must notes an error of what the faults themselves need.
func (c *Cluster) must(err error) {
	if err != nil {
		c.fail("%v", err)
	}
}

// pause stops a process for longer than a leader's lease. It wakes up with old
// answers before it.
func (s *storm) pause(ctx context.Context, n *node) {
	from := s.c.now()
	n.signal(syscall.SIGSTOP)
	wait(ctx, s.between(300*time.Millisecond, 5*time.Second))
	n.signal(syscall.SIGCONT)
	s.c.record("pause", n.id, from, "")
}

// replace takes a member's disk away for good. What comes back under its name is
// another member, and may only count when it has caught up; until then no other
// node may lose its disk.
func (s *storm) replace(_ context.Context, n *node) {
	if !s.c.disks.TryLock() {
		return
	}
	defer s.c.disks.Unlock()
	from := s.c.now()
	s.c.must(stop(syscall.SIGKILL, n))
	s.c.renew(n)
	s.c.record("replace", n.id, from, "")
}

// renew starts a node without what it had, and waits until it is a member again.
func (c *Cluster) renew(n *node) {
	c.must(os.RemoveAll(n.data()))
	n.generations++
	c.must(n.start())
	c.must(c.awaitVoter(context.Background(), n))
}

// drain keeps a node from leading for a while, as somebody does who is about to restart it. The
// other faults go on, so it may have to lead all the same.
func (s *storm) drain(ctx context.Context) {
	n := s.c.nodes[s.rand.IntN(len(s.c.nodes))]
	from, note := s.c.now(), ""
	if err := s.c.setDrained(ctx, n, true); err != nil {
		note = "it was refused: " + err.Error()
	} else {
		wait(ctx, s.between(time.Second, 4*time.Second))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	for s.c.setDrained(ctx, n, false) != nil { // it may be down, or another fault replaces it
		if !wait(ctx, pollInterval) {
			s.c.fail("%s cannot be told to lead again", n.id)
			return
		}
	}
	s.c.record("drain", n.id, from, note)
}

func (c *Cluster) setDrained(ctx context.Context, n *node, drained bool) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err := c.client.ChangeMember(ctx, n.id, api.MemberChange{Drained: &drained})
	return err
}
