//go:build long

package program_test

import (
	"fmt"
	"net/http"
	"testing"
)

// This follows the README, with the default timeouts.
func TestWalkthrough(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store)
		c.timeouts = nil
		node0 := c.found()
		if err := node0.tryPut("user1", "batman"); err != nil {
			t.Errorf("the first write to a node that serves: %v", err)
		}
		a := node0.ask(http.MethodGet, "/key/user1", "")
		if a.status != http.StatusOK || a.body != `{"user1":"batman"}`+"\n" {
			t.Errorf("GET /key/user1: %v", a)
		}

		node1, node2 := c.join(node0), c.join(node0)
		c.members(c.nodes...)
		c.awaitKey("user1", "batman", c.nodes...)

		node0.put("user2", "robin")
		c.awaitKey("user2", "robin", c.nodes...)
		c.follower().put("user3", "alfred") // forwarded
		c.awaitKey("user3", "alfred", c.nodes...)

		deleteKey(t, node1, "user2")
		for _, n := range c.nodes {
			await(t, "user2 to be gone at "+n.ID, func() error { return n.lacks("user2") })
		}
		if err := node2.ask(http.MethodGet, "/key/never", "").is(http.StatusNotFound, "key_not_found"); err != nil {
			t.Error(err)
		}
		node0.put("empty", "")
		c.awaitKey("empty", "", c.nodes...) // not the same as missing

		loseLeader(t, c, false)
		loseLeader(t, c, true)
	})
}

// loseLeader kills the leader while clients read from the others, writes through the new leader, and
// restarts the old one.
func loseLeader(t *testing.T, c *cluster, rejoin bool) {
	t.Helper()
	lost := c.leader()
	rest := others(c.nodes, lost)
	reads := startReading("user1", "batman", rest)

	kill9(lost)
	leader := c.leader()
	key := fmt.Sprintf("without-%s-%v", lost.ID, rejoin)
	for _, n := range rest {
		n.put(key+"-"+n.ID, "written")
	}
	reads.stop(t)

	if rejoin {
		lost.start("-join", leader.HTTP)
	} else {
		lost.start()
	}
	lost.awaitReady()
	for _, n := range rest {
		c.awaitKey(key+"-"+n.ID, "written", c.nodes...)
	}
	c.members(c.nodes...)
}
