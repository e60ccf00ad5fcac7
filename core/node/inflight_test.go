package node

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/internal/inflight"
)

func TestForwardedWriteWaitsOnlyForAMajority(t *testing.T) {
	crash := func(ids ...string) func(*watchedCluster) {
		return func(c *watchedCluster) { c.cut(0, ids...); c.reset() }
	}
	for _, tc := range []struct {
		name string
		size int
		fail func(*watchedCluster)
		want inflight.Outcome
	}{
		{"one of three survives", 3, crash("n0", "n1"), inflight.Unknown},
		{"two of five survive", 5, crash("n0", "n1", "n2"), inflight.Unknown},
		{"two of five are cut off", 5, func(c *watchedCluster) { c.cut(time.Minute, "n3", "n4"); time.Sleep(time.Second) }, inflight.Unknown},
		{"three of five survive", 5, crash("n0", "n1"), inflight.Lost},
		{"the leader has a lease", 5, func(c *watchedCluster) { c.nodes[0].lease.use(); time.Sleep(time.Second); c.crash() }, inflight.Lost},
		{"the disks are slow", 5, func(c *watchedCluster) {
			for _, n := range c.nodes {
				n.cfg.Store.(*guardedDisk).sync.Store(int64(300 * time.Millisecond))
			}
			c.crash()
		}, inflight.Lost},
	} {
		t.Run(tc.name, func(t *testing.T) {
			with := func(cfg *Config) { cfg.Store = &guardedDisk{Store: cfg.Store} }
			inWatchedCluster(t, tc.size, with, func(t *testing.T, c *watchedCluster) {
				writes := inflight.Of(c.nodes[tc.size-1].Node)
				attempt := writes.Forward("n0")
				defer attempt.End()
				tc.fail(c)
				began := time.Now()
				_, got := attempt.Await(t.Context())
				if took := time.Since(began); got != tc.want || got == inflight.Unknown && took != 200*time.Millisecond {
					t.Errorf("got outcome %d after %v of virtual time, want outcome %d", got, took, tc.want)
				}
				if got == inflight.Unknown && writes.Electing() {
					t.Error("a minority seems to be electing a leader")
				}
			})
		})
	}
}
