// Package reach finds out whether a follower can forward requests to its leader. Raft cannot tell: its
// heartbeats use another port, on connections that the leader has opened.
package reach

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

const (
	interval = time.Second
	// A leader is out of reach once pings have failed for patience, and at least minFailures in a row. One may
	// fail because this node was paused, and the next while its connection is replaced.
	patience    = 5 * time.Second
	minFailures = 3
)

// Cluster is what a [Monitor] needs from its node.
type Cluster interface {
	// Following returns the id of the leader, or "" if that is unknown or this node.
	Following() string
	// Ping returns an error unless this node can forward to a member. It takes a bounded time.
	Ping(ctx context.Context, id string) error
}

// A Monitor pings the leader. It is safe for concurrent use.
type Monitor struct {
	cluster Cluster
	log     *slog.Logger
	failure atomic.Pointer[failure]
}

type failure struct {
	leader string
	err    error
}

// New returns a monitor that has yet to be run.
func New(c Cluster, log *slog.Logger) *Monitor { return &Monitor{cluster: c, log: log} }

// Run pings until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for tick.Wait(ctx, interval) {
		if leader := m.cluster.Following(); leader != "" {
			m.watch(ctx, leader)
		}
	}
}

// watch pings a leader until it answers, or this node no longer follows it.
func (m *Monitor) watch(ctx context.Context, leader string) {
	defer m.failure.Store(nil)
	for began, failures := time.Now(), 1; m.cluster.Following() == leader; failures++ {
		err := m.cluster.Ping(ctx, leader)
		if err == nil {
			if m.failure.Load() != nil {
				m.log.Info("the leader is reachable again", "leader", leader)
			}
			return
		}
		if failures >= minFailures && time.Since(began) >= patience && m.failure.Swap(&failure{leader, err}) == nil {
			m.log.Warn("cannot forward requests to the leader: check its firewall and its advertised address", "leader", leader, "error", err)
		}
		if !tick.Wait(ctx, interval) {
			return
		}
	}
}

// Err returns why the current leader is out of reach, or nil. It does not block.
func (m *Monitor) Err() error {
	f := m.failure.Load()
	if f == nil || f.leader != m.cluster.Following() {
		return nil
	}
	return fmt.Errorf("this node cannot forward requests to the leader, %s (%w)", f.leader, f.err)
}
