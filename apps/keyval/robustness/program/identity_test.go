//go:build long

package program_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// incarnation returns the value by which the cluster identifies the node's data directory.
func (n *node) incarnation(asked *node) (id string) {
	n.c.t.Helper()
	await(n.c.t, "the incarnation of "+n.ID, func() error {
		list, err := asked.cluster()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(list.Members, func(m api.Member) bool { return m.ID == n.ID })
		if i < 0 {
			return fmt.Errorf("it is not a member: %+v", list)
		}
		id = list.Members[i].Incarnation
		return nil
	})
	return id
}

func TestWipedNodeJoinsAsNewIncarnation(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		c.nodes[0].put("user1", "batman")
		c.members(c.nodes...)

		wiped := c.leader()
		rest := others(c.nodes, wiped)
		was := wiped.incarnation(rest[0])
		kill9(wiped)
		wiped.wipe()
		rest[0].put("user2", "robin")
		wiped.start("-join", rest[0].HTTP)
		c.members(c.nodes...)
		c.awaitKey("user1", "batman", c.nodes...)
		c.awaitKey("user2", "robin", c.nodes...)
		if is := wiped.incarnation(rest[0]); is == was || is == "" {
			t.Errorf("the wiped node has the incarnation %s, and had %s", is, was)
		}

		// A node that still has its log keeps its incarnation.
		was = wiped.incarnation(rest[0])
		kill9(wiped)
		wiped.start("-join", rest[0].HTTP)
		wiped.awaitReady()
		if is := wiped.incarnation(rest[0]); is != was {
			t.Errorf("the restarted node has the incarnation %s, and had %s", is, was)
		}
	})
}

func TestNodesMoveToNewAddresses(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		c.nodes[0].put("user1", "batman")
		for i, moves := range []*node{c.follower(), c.leader()} {
			was := moves.incarnation(c.nodes[0])
			kill9(moves)
			moves.HTTP, moves.Raft = freeAddr(t), freeAddr(t)
			moves.start() // its log has the others' addresses
			c.members(c.nodes...)
			if is := moves.incarnation(c.nodes[0]); is != was {
				t.Errorf("the moved node has the incarnation %s, and had %s", is, was)
			}
			key := fmt.Sprint("moved-", i)
			moves.put(key, "written")
			c.awaitKey(key, "written", c.nodes...)
		}
		// The others reach it at the new address: they forward to it when it is the leader.
		for _, n := range c.nodes {
			n.put("via-"+n.ID, "written")
		}
		kill9(c.nodes...)
		c.startAll(c.nodes...)
		c.members(c.nodes...)
		for _, n := range c.nodes {
			c.awaitKey("via-"+n.ID, "written", c.nodes...)
		}
	})
}
