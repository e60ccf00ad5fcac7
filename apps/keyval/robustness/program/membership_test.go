package program_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

func TestDeadNodeIsReplaced(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		c.nodes[0].put("user1", "batman")
		checkListed(t, c, c.members(c.nodes...))

		dead := c.leader()
		rest := others(c.nodes, dead)
		kill9(dead)
		follower := others(rest, c.leader())[0]

		// One of the three is dead, so nothing could be committed if another were lost.
		for _, asked := range rest {
			a := asked.askRemoval(follower.ID, "")
			if err := a.is(http.StatusConflict, "would_lose_quorum"); err != nil || !strings.Contains(a.problem().Detail, "force") {
				t.Errorf("removing a living one of two: %v", a)
			}
		}
		if err := follower.askRemoval("node9", "").is(http.StatusNotFound, "not_a_member"); err != nil {
			t.Error(err)
		}
		c.members(c.nodes...)

		follower.remove(dead, "")
		c.members(rest...)
		fresh := c.join(follower)
		c.members(append(rest, fresh)...)
		c.awaitKey("user1", "batman", fresh)

		// The dead node returns, learns that it was removed, and exits, possibly before it serves.
		c.begin(dead)
		dead.expectRemoved(t)
		c.members(append(rest, fresh)...)

		// With the replacement, the cluster tolerates another failure.
		kill9(others(rest, c.leader())[0])
		c.leader().put("user2", "robin")
		c.awaitKey("user2", "robin", c.running()...)
	})
}

// checkListed checks the fields of GET /cluster other than addresses and roles.
func checkListed(t *testing.T, c *cluster, got api.Cluster) {
	t.Helper()
	incarnations := make(map[string]bool)
	for _, m := range got.Members {
		incarnations[m.Incarnation] = true
		if m.LogStore != c.store || m.Transport != "tcp" || m.Incarnation == "" {
			t.Errorf("%s is listed as %+v", m.ID, m)
		}
		if (m.Role == "leader") != (m.ID == got.Leader) {
			t.Errorf("%s has the role %s and %s leads", m.ID, m.Role, got.Leader)
		}
	}
	if len(incarnations) != len(got.Members) {
		t.Errorf("two members have one incarnation: %+v", got.Members)
	}
	for _, asked := range c.running() { // every node reports the leader's view
		await(t, "the last contacts at "+asked.ID, func() error {
			got, err := asked.cluster()
			if err != nil {
				return err
			}
			for _, m := range got.Members {
				if m.LastContactMS == nil {
					return errNoContact
				}
			}
			return nil
		})
	}
}

// expectRemoved waits until the running node exits because it was removed.
func (n *node) expectRemoved(t *testing.T) {
	t.Helper()
	if code := n.Code(t); code != 0 {
		t.Errorf("the removed %s ended with %d", n.ID, code)
	}
	if !strings.Contains(n.Stderr.String(), "this node was removed from the cluster") {
		t.Errorf("the removed %s does not say so:\n%s", n.ID, n.Tail())
	}
}
