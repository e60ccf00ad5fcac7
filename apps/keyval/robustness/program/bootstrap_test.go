//go:build long

package program_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// expecting adds n nodes that will bootstrap a cluster together. Each is given all addresses.
func (c *cluster) expecting(n int) {
	c.t.Helper()
	for range n {
		c.node()
	}
	for _, n := range c.nodes {
		n.flags = c.fleet().BootstrapFlags()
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

			founder := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return strings.HasPrefix(id, n.ID+".") })]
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
		if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "waiting for the node at "+c.nodes[2].HTTP) {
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

func TestFoundingSettings(t *testing.T) {
	t.Parallel()
	const configured, unchanged = `"quota_bytes":1073741824`, `"quota_bytes":4294967296`
	// The old release founds a cluster without settings, like a founder that is killed before it sets them.
	for _, test := range []struct {
		name, release     string
		interrupted, used bool
		quota             string
		hides             bool
	}{
		{name: "new", quota: configured, hides: true},
		{name: "existing and empty", release: oldRelease, quota: unchanged},
		{name: "interrupted", release: oldRelease, interrupted: true, quota: configured, hides: true},
		{name: "in use", release: oldRelease, interrupted: true, used: true, quota: unchanged},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			n := newCluster(t, "wal").node()
			if test.release != "" {
				n.program = buildRelease(t, test.release)
				n.start()
				n.awaitReady()
				if test.used {
					n.put("user1", "batman")
				}
				kill9(n)
				n.program = binary
			}
			if test.interrupted {
				path := filepath.Join(n.Dir, "keyval.json")
				marker, err := os.ReadFile(path)
				if err == nil {
					err = os.WriteFile(path, bytes.Replace(marker, []byte(`"member": true`), []byte(`"member": false`), 1), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			for _, quota := range []string{"1GiB", "2GiB"} {
				n.start("-initial-quota", quota)
				n.awaitReady()
				got := n.ask(http.MethodGet, "/settings", "").body
				if !strings.Contains(got, test.quota) || strings.Contains(got, `"hide_compacted":1`) != test.hides {
					t.Errorf("after a start with %s: got %s, want %s and hide_compacted %t", quota, got, test.quota, test.hides)
				}
				kill9(n)
			}
		})
	}
}
