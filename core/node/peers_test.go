package node

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// A node that takes a member's id inherits nothing that the others knew about that member.
func TestReplacedMemberIsForgotten(t *testing.T) {
	bubble(t, func(_ *testing.T, net *network) {
		nodes := net.cluster(3)
		time.Sleep(2 * reconcileInterval)
		for _, n := range nodes[:2] {
			n.peers.NoteComparison("n2", peers.Comparison{Index: 1, Ours: 1, Theirs: 2})
		}
		net.kill(nodes[2])
		net.join(net.config("n2"))
		for _, n := range nodes[:2] {
			net.await(n.ID()+" to forget the divergence", func() bool { return len(n.Status().DivergedFrom) == 0 })
		}
	})
}

// A member that was located at another address is not looked for there once it has left.
func TestRelocationEndsWithTheMembership(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		net.kill(nodes[2])
		time.Sleep(2 * time.Second)
		nodes[0].Locate("n2", "elsewhere")
		if err := nodes[0].Remove(t.Context(), "n2", false); err != nil {
			t.Fatal(err)
		}
		net.join(net.config("n2"))
	})
}

// After a start, a member can be located elsewhere while requests to its old address still hang.
func TestRelocationDoesNotWaitForOldAddress(t *testing.T) {
	inWatchedCluster(t, 3, nil, func(t *testing.T, c *watchedCluster) {
		c.kill(c.nodes[2])
		c.cut(time.Minute, "n2")
		n := c.start(c.nodes[2].cfg)
		for _, want := range []string{"raft-n1", "elsewhere"} {
			time.Sleep(2500 * time.Millisecond)
			if n.Locate("n1", "elsewhere"); string(n.addressOf("n1", "raft-n1")) != want {
				t.Errorf("n1 is called at %s, want %s", n.addressOf("n1", "raft-n1"), want)
			}
		}
	})
}
