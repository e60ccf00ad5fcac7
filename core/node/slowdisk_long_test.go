//go:build long

package node

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

// A leader stays if no majority can write without it, and writes resume as soon as the disks do.
func TestLeaderStaysWhenOtherDisksHang(t *testing.T) {
	for _, tt := range []struct {
		name        string
		size, slow  int
		sync, lasts time.Duration
	}{
		{"all pause", 3, 3, time.Hour, 7 * time.Second},
		{"all pause for minutes", 3, 3, time.Hour, 2 * time.Minute},
		{"all are slow", 3, 3, 4 * time.Second, 30 * time.Second},
		{"two of three pause", 3, 2, time.Hour, 20 * time.Second},
		{"three of five pause", 5, 3, time.Hour, 20 * time.Second},
		{"one of two pauses", 2, 1, time.Hour, 20 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.clusterOnDisks(tt.size)
				leader := net.leader()
				term := leader.Term()
				setSync(tt.sync, leader)
				go leader.Propose(t.Context(), command.Noop()) //nolint:errcheck // it hangs
				time.Sleep(50 * time.Millisecond)              // the others store that entry
				setSync(tt.sync, nodes[:tt.slow]...)
				time.Sleep(tt.lasts)
				setSync(0, nodes...)
				if _, took := net.awaitWrite(nodes...); took > time.Second || leader.Term() != term {
					t.Errorf("writes resumed after %v in term %d, want at most 1s and term %d", took, leader.Term(), term)
				}
			})
		})
	}
}

func TestSlowLeaderStays(t *testing.T) {
	const slow = 200 * time.Millisecond
	for _, tt := range []struct {
		name          string
		syncs         [3]time.Duration
		lasts         time.Duration
		keep, drained bool
	}{
		{name: "all are slow", syncs: [3]time.Duration{slow, slow, slow}},
		{name: "the others are little faster", syncs: [3]time.Duration{slow, slow / 3, slow / 3}},
		{name: "one other is fast", syncs: [3]time.Duration{slow, slow}},
		{name: "fast enough", syncs: [3]time.Duration{slow / 4}},
		{name: "briefly", syncs: [3]time.Duration{slow}, lasts: 3 * time.Second},
		{name: "the others are drained", syncs: [3]time.Duration{slow}, drained: true},
		{name: "slow and kept", syncs: [3]time.Duration{slow}, keep: true},
		{name: "hung and kept", syncs: [3]time.Duration{time.Hour}, keep: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.clusterOnDisks(3, func(c *Config) { c.KeepSlowLeader = tt.keep })
				leader := net.leader()
				term := leader.Term()
				for _, n := range nodes[1:] {
					if err := leader.SetDrained(t.Context(), n.ID(), tt.drained); err != nil {
						t.Fatal(err)
					}
				}
				for i, n := range nodes {
					setSync(tt.syncs[i], n)
				}
				defer net.writeEverywhere(nodes)()
				time.Sleep(cmp.Or(tt.lasts, 15*time.Second))
				setSync(0, nodes...)
				time.Sleep(5 * time.Second)
				if got := net.leader().Term(); got != term {
					t.Errorf("the term went from %d to %d", term, got)
				}
			})
		})
	}
}

// If every disk is slow under a leader's load, leadership does not keep moving.
func TestSlowLeadersDoNotFlap(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.clusterOnDisks(3)
		term := net.leader().Term()
		defer setSync(0, nodes...)
		defer net.writeEverywhere(nodes)()
		defer net.repeat(100*time.Millisecond, func(context.Context) {
			for _, n := range nodes {
				if n.raft.State() == raft.Leader {
					setSync(200*time.Millisecond, n)
				} else {
					setSync(0, n)
				}
			}
		})()
		time.Sleep(time.Minute)
		if got := nodes[0].Term() - term; got == 0 || got > uint64(len(nodes)) {
			t.Errorf("got %d elections, want at most one for each node", got)
		}
	})
}
