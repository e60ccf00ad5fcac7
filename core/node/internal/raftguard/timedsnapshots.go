package raftguard

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft takes a snapshot after a fixed number of entries, however large the state is
// (shouldSnapshot in its snapshot.go). At a moderate rate, a large state is then rewritten every few
// minutes, for a few megabytes of log. So the threshold grows with the state.
//
// This file can be deleted together with logbytes.go.

// timedEntryBytes is what an entry counts toward a timed snapshot. Smaller ones take about as long
// to replay, and larger ones make a snapshot due by their size.
const timedEntryBytes = 1 << 10

// scaledThreshold returns how many entries are worth a snapshot of the state, or 0 if the threshold
// is fixed.
func (r *Raft) scaledThreshold() uint64 {
	if !r.config.ScaleSnapshots {
		return 0
	}
	return min(r.config.StateBytes(), r.snapshotBytes()) / timedEntryBytes
}

// scaleThreshold keeps Raft's threshold in proportion to the state, until Raft stops.
func (r *Raft) scaleThreshold() {
	for running := true; running; running = tick.Sleep(r.ctx, r.config.Raft.SnapshotInterval/4) {
		scaled := r.scaledThreshold()
		if scaled > r.size.awaited.Load() {
			r.size.awaited.Store(scaled)
		}
		entries := max(r.config.Raft.SnapshotThreshold, scaled)
		if err := r.reload(func(c *raft.ReloadableConfig) { c.SnapshotThreshold = entries }); err != nil {
			r.config.Logger.Warn("failed to adapt the snapshot threshold to the size of the state", "error", err)
		}
	}
}

// SnapshotThreshold returns how many entries after the newest snapshot make the next one due. Once
// the log is large enough, that is the configured number.
func (r *Raft) SnapshotThreshold() uint64 {
	r.size.mu.Lock()
	defer r.size.mu.Unlock()
	if r.size.exceeded() {
		return r.config.Raft.SnapshotThreshold
	}
	return r.ReloadableConfig().SnapshotThreshold
}
