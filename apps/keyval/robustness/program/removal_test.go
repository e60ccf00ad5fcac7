//go:build long

package program_test

import (
	"net/http"
	"testing"
)

func TestRemovedNodesExit(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 4, fast...)
		c.nodes[0].put("user1", "batman")

		gone := c.follower()
		asked := others(c.nodes, gone, c.leader())[0]
		asked.remove(gone, "")
		gone.expectRemoved(t)
		rest := others(c.nodes, gone)
		c.members(rest...)
		for _, joins := range [][]string{nil, {"-join", asked.HTTP}} {
			if err := gone.launch(joins...); err != nil {
				t.Fatal(err)
			}
			gone.expectRemoved(t)
		}
		c.members(rest...)

		leader := c.leader()
		others(rest, leader)[0].remove(leader, "")
		leader.expectRemoved(t)
		rest = others(rest, leader)
		c.members(rest...)
		rest[0].put("user2", "robin")
		c.awaitKey("user2", "robin", rest...)
		c.awaitKey("user1", "batman", rest...)
	})
}

// An operator who knows that a dead node will return can force a removal.
func TestForcedRemoval(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "", 3, fast...)
	c.nodes[0].put("user1", "batman")
	c.awaitKey("user1", "batman", c.nodes...)
	leader := c.leader()
	away, gone := others(c.nodes, leader)[0], others(c.nodes, leader)[1]
	kill9(away)
	a := leader.askRemoval(gone.ID, "?force=true")
	if a.is(http.StatusOK, "") != nil && a.is(http.StatusGatewayTimeout, "outcome_unknown") != nil {
		t.Errorf("forced removal: %v", a)
	}
	away.start()
	leader.remove(gone, "?force=true")
	gone.expectRemoved(t)
	c.members(leader, away)
	c.awaitKey("user1", "batman", leader, away)
	leader.put("user2", "robin")
	c.awaitKey("user2", "robin", leader, away)

	if err := leader.askRemoval(leader.ID, "?force=perhaps").is(http.StatusBadRequest, "invalid_parameter"); err != nil {
		t.Error(err)
	}
	last := c.leader()
	removed := others([]*node{leader, away}, last)[0]
	last.remove(removed, "")
	removed.expectRemoved(t)
	if err := last.askRemoval(last.ID, "?force=true").is(http.StatusConflict, "last_voter"); err != nil {
		t.Error(err)
	}
	last.put("user3", "alfred")
}
