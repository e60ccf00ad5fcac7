//go:build long

package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
)

// A disturbance is something that happens to a cluster under load.
type disturbance struct {
	name  string
	flags []string
	keys  int // initial number of keys
	do    func(context.Context, *fleet.Cluster) error
}

// eager are flags that take a snapshot every 2 to 4 s, and truncate the log before it.
var eager = []string{"-snapshot-interval=2s", "-snapshot-threshold=50", "-trailing-logs=10"}

func disturbances() []disturbance {
	nothing := func(context.Context, *fleet.Cluster) error { return nil }
	return []disturbance{
		{"nothing", nil, 200_000, nothing},
		{"snapshots", eager, 200_000, nothing},
		{"follower-restarts", nil, 10_000, restartFollower},
		{"follower-installs-snapshot", eager, 200_000, restartFollower},
		{"leader-restarts", nil, 10_000, restartLeader},
		{"leader-killed", nil, 10_000, killLeader},
		{"leader-killed-fast", []string{"-heartbeat-timeout=150ms", "-election-timeout=150ms"}, 10_000, killLeader},
	}
}

func killLeader(ctx context.Context, c *fleet.Cluster) error {
	i, err := c.Leader(ctx)
	if err == nil {
		c.Kill(i)
	}
	return err
}

// restartLeader restarts the leader, as an upgrade does with each node.
func restartLeader(ctx context.Context, c *fleet.Cluster) error {
	i, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	c.Stop(i)
	return c.Restart(ctx, i)
}

// restartFollower stops a follower for a second.
func restartFollower(ctx context.Context, c *fleet.Cluster) error {
	leader, err := c.Leader(ctx)
	if err != nil {
		return err
	}
	follower := (leader + 1) % usual.nodes
	c.Kill(follower)
	time.Sleep(time.Second)
	return c.Restart(ctx, follower)
}

// BenchmarkDisturbance measures a steady 1,000 writes per second to three node processes during a
// disturbance. Latency counts from when a write was due. slowest-ms is the highest latency, and
// ms-without-writes the longest time without an acknowledged write.
func BenchmarkDisturbance(b *testing.B) {
	if testing.Short() {
		b.Skip("it takes a minute")
	}
	program := build(b)
	for _, d := range disturbances() {
		b.Run("event="+d.name, func(b *testing.B) {
			for b.Loop() {
				r, err := d.run(b.Context(), program, b.TempDir())
				if err != nil {
					b.Fatal(err)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(microseconds(r.Writes.P50), "p50-µs")
				b.ReportMetric(microseconds(r.Writes.P99), "p99-µs")
				b.ReportMetric(microseconds(r.Writes.P999), "p999-µs")
				b.ReportMetric(float64(r.Writes.Max.Milliseconds()), "slowest-ms")
				b.ReportMetric(float64(r.Silence.Milliseconds()), "ms-without-writes")
				b.ReportMetric(float64(r.Failed()), "failures")
			}
		})
	}
}

// build builds keyval and returns its path.
func build(b *testing.B) (program string) {
	b.Helper()
	program = filepath.Join(b.TempDir(), "keyval")
	if err := fleet.Build(program, "", "github.com/forkbikash/keyval/apps/keyval"); err != nil {
		b.Fatal(err)
	}
	return program
}

func (d disturbance) run(ctx context.Context, program, dir string) (r load.Result, err error) {
	c, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: usual.nodes, Dir: dir,
		Flags: append([]string{"-log-store=" + usual.store, "-log-level=warn"}, d.flags...),
	})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	h, err := load.NewHTTP(c.Endpoints(), load.HTTPOptions{})
	if err != nil {
		return r, err
	}
	conns := h.Connect(256)
	defer func() {
		for _, conn := range conns {
			err = errors.Join(err, conn.Close())
		}
	}()
	w := load.Work{Duration: 6 * time.Second, Rate: 1000, Keys: d.keys, ValueSize: usual.value, Prefix: "bench-"}
	if err := load.Fill(ctx, conns, w, nil); err != nil {
		return r, err
	}
	done := make(chan error, 1)
	time.AfterFunc(w.Duration/4, func() { done <- d.do(ctx, c) })
	r, err = load.Run(ctx, conns, w, nil)
	if err = errors.Join(err, <-done); err != nil {
		return r, fmt.Errorf("%s: %w", d.name, err)
	}
	return r, nil
}
