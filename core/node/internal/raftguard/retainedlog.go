package raftguard

import (
	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// hashicorp/raft truncates a leader's log after each snapshot, whatever its followers need
// (compactLogs in its snapshot.go). A follower whose snapshot takes longer to send than the trailing
// entries last then needs another, and may never catch up. So a leader keeps the entries that such a
// follower needs, up to a budget.
//
// This file can be deleted when compactLogs does so.

// retainedLog is the log as Raft truncates it. A purge bypasses it; see [Raft.DropLog].
type retainedLog struct {
	raft.LogStore
	raft *Raft
}

// IsMonotonic returns true, as the guard's LogStore does.
func (retainedLog) IsMonotonic() bool { return true }

// DeleteRange keeps only entries that a snapshot of this node covers. A leader deletes no others.
func (l retainedLog) DeleteRange(first, last uint64) error {
	r := l.raft
	// To continue after a snapshot that it has sent, Raft reads the snapshot's last entry, unless
	// there is no newer snapshot (setPreviousLog in its replication.go). A log that is deleted to
	// its end is being replaced.
	if last == r.size.snapshotIndex() {
		if end, err := l.LastIndex(); err == nil && last < end {
			last--
		}
	}
	if r.stored.leads() && !rule.Off(rule.RetainedLog) {
		last = r.deletable(first, last)
	}
	if last < first {
		return nil
	}
	r.size.forget(first, last)
	return l.LogStore.DeleteRange(first, last)
}

// deletable returns up to which of the entries from first to last the log may be deleted.
func (r *Raft) deletable(first, last uint64) uint64 {
	if r.config.Positions == nil {
		return last
	}
	upTo := last
	for id, position := range r.config.Positions() {
		// Raft reads the entry at the position, too. A member that is further behind than the log
		// reaches is about to get a snapshot, and will need the entries after that.
		after := max(position, first) - 1
		if after >= last {
			continue
		}
		size, snapshot := r.LogBytes(after, last), r.snapshotSize()
		// With this budget, one snapshot is enough on any link that is faster than the writes: less
		// than its size is written while it is sent, and about due before that.
		due := r.snapshotBytes()
		if due == 0 {
			due = r.defaultSnapshotBytes()
		}
		switch budget := snapshot + due + due/4; {
		case size > budget:
			r.config.Logger.Warn("a member is too far behind to keep the log for it, and will need a new snapshot",
				"member", string(id), "bytes", size, "limit_bytes", budget)
		case r.config.HasSpace != nil && !r.config.HasSpace(snapshot+due):
			r.config.Logger.Warn("disk space is too low to keep the log for a member that is behind, which will need a new snapshot",
				"member", string(id), "needed_bytes", snapshot+due)
		default:
			upTo = min(upTo, after)
		}
	}
	return upTo
}

// snapshotSize returns the size of the newest snapshot, or 0 if it is unknown.
func (r *Raft) snapshotSize() uint64 {
	all, err := r.config.Snapshots.List()
	if err != nil || len(all) == 0 {
		return 0
	}
	return uint64(max(all[0].Size, 0))
}

const (
	// entryBytes is about what an entry takes beside its data, in a log store or in a request.
	entryBytes = 64
	// sampledEntries is how many entries are read to estimate the size of others.
	sampledEntries = 32
)

// LogBytes estimates the size of the applied entries after one index and up to another.
func (r *Raft) LogBytes(after, upTo uint64) uint64 {
	size, from, to := r.size.between(after, upTo)
	if unmarked := min(upTo, from); after < unmarked {
		size += (unmarked - after) * r.meanEntry(from)
	}
	upTo = min(upTo, to)
	return size + (upTo-min(after, upTo))*entryBytes
}

// meanEntry estimates the size of the data in the log's entries up to last, which were applied before
// this node started.
func (r *Raft) meanEntry(last uint64) uint64 {
	if known := r.size.mean.Load(); known > 0 {
		return known
	}
	first, err := r.Log.FirstIndex()
	if err != nil || first == 0 || first > last {
		return 0
	}
	var bytes, entries uint64
	for index := first; index <= last; index += 1 + (last-first)/sampledEntries {
		var entry raft.Log
		if r.Log.GetLog(index, &entry) == nil { // it may have been deleted meanwhile
			bytes, entries = bytes+uint64(len(entry.Data)), entries+1
		}
	}
	mean := bytes / max(entries, 1)
	r.size.mean.Store(mean)
	return mean
}
