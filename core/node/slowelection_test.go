package node

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// guardedDisk syncs as often as the default store and its guard do: once for entries, three times for a
// term, and three times for a vote.
type guardedDisk struct {
	Store
	sync atomic.Int64
}

func (d *guardedDisk) wait(syncs int64) { time.Sleep(time.Duration(syncs * d.sync.Load())) }

func (d *guardedDisk) StoreLogs(logs []*raft.Log) error {
	d.wait(1)
	return d.Store.StoreLogs(logs)
}

func (d *guardedDisk) Set(key, value []byte) error {
	d.wait(3)
	return d.Store.Set(key, value)
}

func (d *guardedDisk) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" {
		d.wait(3)
	}
	return d.Store.SetUint64(key, value)
}

func TestElectionOnSlowDisks(t *testing.T) {
	const ms = time.Millisecond
	stop := func(c *watchedCluster) {
		c.nodes[0].HandOver()
		c.crash()
	}
	for _, tc := range []struct {
		name  string
		syncs []time.Duration // of each node
		early bool
		fail  func(*watchedCluster)
	}{
		{"crash", []time.Duration{1500 * ms, 1500 * ms, 1500 * ms}, true, (*watchedCluster).crash},
		{"crash", []time.Duration{0, 0, 1000 * ms}, true, (*watchedCluster).crash},
		{"crash", []time.Duration{0, 1000 * ms, 0}, true, (*watchedCluster).crash},
		{"crash", []time.Duration{0, 700 * ms, 1000 * ms, 800 * ms, 900 * ms}, true, (*watchedCluster).crash},
		{"timeout", []time.Duration{0, 2500 * ms, 2500 * ms}, false, (*watchedCluster).crash},
		{"timeout", []time.Duration{0, 1000 * ms, 700 * ms, 900 * ms, 800 * ms}, false, (*watchedCluster).crash},
		{"stop", []time.Duration{2000 * ms, 2000 * ms, 2000 * ms}, true, stop},
		{"stop", []time.Duration{300 * ms, 300 * ms, 400 * ms, 300 * ms, 400 * ms}, true, stop},
	} {
		t.Run(fmt.Sprint(tc.name, tc.syncs), func(t *testing.T) {
			with := func(cfg *Config) {
				cfg.Store, cfg.NoEarlyElections, cfg.KeepSlowLeader = &guardedDisk{Store: cfg.Store}, !tc.early, true
				cfg.Timing.CommitTimeout = time.Second // fewer idle requests
			}
			inWatchedCluster(t, len(tc.syncs), with, func(t *testing.T, c *watchedCluster) {
				var slowest time.Duration
				for i, n := range c.nodes {
					n.cfg.Store.(*guardedDisk).sync.Store(int64(tc.syncs[i]))
					defer n.cfg.Store.(*guardedDisk).sync.Store(0)
					slowest = max(slowest, tc.syncs[i])
				}
				began := time.Now()
				var failing sync.WaitGroup
				defer failing.Wait()
				failing.Go(func() { tc.fail(c) })
				winner, _ := c.successor()
				c.put(winner, "k", "v")
				if terms, took := winner.Term()-c.term, time.Since(began); terms != 1 || took > 16*slowest {
					t.Errorf("the first write took %d terms and %v of virtual time, want one term and 16 syncs", terms, took)
				}
			})
		})
	}
}
