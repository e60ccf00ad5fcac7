//go:build long

package keyvalmetrics

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
)

// A founder that has lost its directory founds another cluster while the others are down. When they call, it
// starts again by itself, and joins them.
func TestCollectorSurvivesTheNodesOwnRestart(t *testing.T) {
	t.Parallel()
	configs := make([]embedded.Config, 3)
	var nodes []*embedded.Node
	for i, id := range []string{"a", "b", "c"} {
		c := &configs[i]
		*c = config(t, nil)
		c.ID, c.HTTPAddr, c.RaftAddr = id, reserve(t), reserve(t)
		if i > 0 {
			c.Join = []string{configs[0].HTTPAddr}
		}
		nodes = append(nodes, start(t, *c))
		must(t, nodes[i].Ready(t.Context()))
		c.Join = nil
	}
	use(t, nodes[0].Addr())
	for _, n := range nodes {
		must(t, n.Close())
	}

	m, registry := New(), prometheus.NewPedanticRegistry()
	registry.MustRegister(m)
	members := func() int {
		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			if f.GetName() == "keyval_member" {
				return len(f.GetMetric())
			}
		}
		return 0
	}
	configs[0].Dir, configs[0].Metrics = t.TempDir(), m
	start(t, configs[0])
	if got := members(); got != 1 {
		t.Fatalf("got %d members of the new cluster, want 1", got)
	}
	start(t, configs[1])
	start(t, configs[2])
	for end := time.Now().Add(time.Minute); members() != 3; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("got %d members, want 3", members())
		}
	}
}
