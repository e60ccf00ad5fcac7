//go:build long

package bench

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client"
)

// BenchmarkKeys writes many 16-byte keys, one per request, to node processes. It reports keys/s,
// CPU-µs/key of all nodes, and memory-MB, the peak of any node. Then it kills a node, a follower if
// there is one: restart-ms is the time until it serves its data again, and restarted-MB its peak memory
// during that.
func BenchmarkKeys(b *testing.B) {
	sizes := []struct{ nodes, keys, value int }{
		{1, 10_000, 128},
		{3, 1_000_000, 128},
		{1, 10_000_000, 32},
		{3, 10_000_000, 32},
	}
	if testing.Short() {
		sizes = sizes[:1]
	}
	program := build(b)
	for _, size := range sizes {
		b.Run(fmt.Sprintf("nodes=%d/keys=%d/value=%d", size.nodes, size.keys, size.value), func(b *testing.B) {
			for b.Loop() {
				w := load.Work{Duration: time.Second, Keys: size.keys, ValueSize: size.value, Prefix: "filling-"}
				if err := manyKeys(b, program, size.nodes, w); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func manyKeys(b *testing.B, program string, nodes int, w load.Work) (err error) {
	b.Helper()
	ctx := b.Context()
	c, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: nodes, Dir: b.TempDir(), Flags: []string{"-log-store=" + usual.store, "-log-level=warn"},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	began, cpu := time.Now(), c.CPU()
	if err := fill(ctx, c, w); err != nil {
		return err
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(w.Keys)/time.Since(began).Seconds(), "keys/s")
	b.ReportMetric(microseconds(c.CPU()-cpu)/float64(w.Keys), "CPU-µs/key")
	most := 0.0
	for i := range nodes {
		most = max(most, float64(c.Memory(i)))
	}
	b.ReportMetric(most/1e6, "memory-MB")

	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	victim := (leader + 1) % nodes
	c.Kill(victim)
	began = time.Now()
	if err := c.Restart(ctx, victim); err != nil {
		return err
	}
	b.ReportMetric(float64(time.Since(began).Milliseconds()), "restart-ms")
	b.ReportMetric(float64(c.Memory(victim))/1e6, "restarted-MB")
	return nil
}

// fill writes the keys of w with the Go client, many at a time.
func fill(ctx context.Context, c *fleet.Cluster, w load.Work) error {
	shared, err := client.New(c.Endpoints(), client.Options{})
	if err != nil {
		return err
	}
	defer shared.Close()
	conns := make([]load.Conn, 1000)
	for i := range conns {
		conns[i] = load.Client(shared)
	}
	return load.Fill(ctx, conns, w, nil)
}
