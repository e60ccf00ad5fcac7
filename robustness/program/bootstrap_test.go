//go:build long

package program_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// expecting adds n nodes that will bootstrap a cluster together. Each is given all addresses.
func (c *cluster) expecting(n int) {
	c.t.Helper()
	var addrs []string
	for range n {
		addrs = append(addrs, c.node().haddr)
	}
	for _, n := range c.nodes {
		n.flags = []string{fmt.Sprint("-bootstrap-expect=", len(addrs)), "-join", strings.Join(addrs, ",")}
	}
}

// Nodes that start together form exactly one cluster, even if they are killed while they bootstrap. A
// node that loses its disk rejoins that cluster.
func TestNodesStartedTogetherFormOneCluster(t *testing.T) {
	t.Parallel()
	for _, kills := range []int{0, 6} {
		t.Run(fmt.Sprint(kills, " kills"), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, "", fast...)
			c.expecting(3)
			for _, i := range rand.Perm(len(c.nodes)) {
				c.begin(c.nodes[i])
			}
			for range kills {
				time.Sleep(rand.N(300 * time.Millisecond)) // kill at a random point
				n := c.nodes[rand.IntN(len(c.nodes))]
				kill9(n)
				c.begin(n)
			}
			id := c.oneCluster()
			c.nodes[0].put("user1", "batman")

			founder := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return strings.HasPrefix(id, n.id+".") })]
			kill9(founder)
			founder.wipe()
			founder.start()
			if again := c.oneCluster(); again != id {
				t.Errorf("the founder came back to cluster %s, and founded %s", again, id)
			}
			c.awaitKey("user1", "batman", c.nodes...)
		})
	}
}

func TestBootstrapReportsMissingNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "", fast...)
	c.expecting(3)
	c.begin(c.nodes[:2]...)
	await(t, "a node to say whom it waits for", func() error {
		a, err := c.nodes[0].do(http.MethodGet, "/readyz", "")
		if err != nil {
			return err
		}
		if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "waiting for the node at "+c.nodes[2].haddr) {
			return fmt.Errorf("it says %v", a)
		}
		return nil
	})
	for _, body := range []string{"", "[]", `{"id":`, strings.Repeat("x", 5000)} {
		if err := c.nodes[0].askUnread(http.MethodPost, "/bootstrap", body).is(http.StatusBadRequest, "malformed_json"); err != nil {
			t.Errorf("a greeting of %.10q: %v", body, err)
		}
	}
	c.begin(c.nodes[2])
	c.oneCluster()
}

// A start without the flag leaves the same state as a founder that is killed before it sets the quota.
func TestInterruptedFounderSetsInitialQuota(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		used bool
		want uint64
	}{{"interrupted", false, 1 << 30}, {"in use", true, 4 << 30}} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			n := newCluster(t, "wal").found()
			if test.used {
				n.put("user1", "batman")
			}
			for _, quota := range []string{"1GiB", "2GiB"} {
				kill9(n)
				n.start("-initial-quota", quota)
				n.awaitReady()
				if got := n.mustStatus().Usage.QuotaBytes; got != test.want {
					t.Errorf("after a start with %s, the quota is %d, want %d", quota, got, test.want)
				}
			}
		})
	}
}
