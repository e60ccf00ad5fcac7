//go:build long

package process_test

import (
	"fmt"
	"strings"
	"testing"
)

// With two of five nodes left, one is recovered into a cluster of its own. The other four, a majority
// of the old cluster, restart, exit on their own, and join the new cluster.
func TestRecoveryAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "wal", 5, steady...)
	c.nodes[0].put("user1", "batman")
	c.awaitKey("user1", "batman", c.nodes...)
	old := c.nodes[0].mustStatus().ClusterID
	survivor, rest := c.nodes[1], others(c.nodes, c.nodes[1])
	runIn(t, c.dir, "recover", survivor.dir).expect(t, 1, "in use by another keyval")
	kill9(survivor)
	runIn(t, c.dir, "recover", survivor.dir).expect(t, 1, "is not lost")
	kill9(rest...)

	if r := runIn(t, c.dir, "recover", "-dry-run", survivor.dir); r.code != 0 || !strings.Contains(r.stdout, "Nothing was changed") {
		t.Fatalf("the dry run ended with %d: %s%s", r.code, r.stdout, r.stderr)
	}
	if r := runIn(t, c.dir, "recover", survivor.dir); r.code != 0 {
		t.Fatalf("it exited with %d: %s", r.code, r.stderr)
	}
	survivor.start()
	survivor.awaitReady()
	c.members(survivor)
	if id := survivor.mustStatus().ClusterID; id == old {
		t.Errorf("the new cluster has the id of the old, %s", id)
	}
	survivor.put("user2", "robin")

	for _, n := range rest {
		if err := n.launch(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range rest {
		if code := n.code(t); code != 0 || !strings.Contains(n.stderr.String(), "was removed from the cluster") {
			t.Errorf("%s came back to the old cluster and ended with %d:\n%s", n.id, code, n.tail())
		}
	}
	for _, n := range rest[:2] {
		n.wipe()
		n.start("-join", survivor.haddr)
	}
	trio := []*node{survivor, rest[0], rest[1]}
	c.members(trio...)
	for i, n := range trio {
		n.put(fmt.Sprint("after-", i), "written")
	}
	for _, key := range []string{"user1", "user2", "after-0", "after-1", "after-2"} {
		value := map[string]string{"user1": "batman", "user2": "robin"}[key]
		if value == "" {
			value = "written"
		}
		c.awaitKey(key, value, trio...)
	}
}
