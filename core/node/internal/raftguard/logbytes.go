package raftguard

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/internal/blockcache"
	"github.com/forkbikash/keyval/core/tick"
)

// hashicorp/raft bounds the log only by its number of entries, but one entry can hold mebibytes. So
// a node also takes a snapshot when many bytes were written since the last one, and keeps fewer
// trailing entries if they are large. This file can be deleted when a size can be configured
// alongside SnapshotThreshold and TrailingLogs.

const (
	// A snapshot is due after minSnapshotBytes of new entries plus 1/stateDivisor of the state's
	// size, because a large state is expensive to write.
	minSnapshotBytes = 64 << 20
	stateDivisor     = 4

	// A snapshot lags once the log has grown since it began by 1/lagDivisor of what makes the next
	// one due, and by at least minLagBytes.
	minLagBytes = 32 << 20
	lagDivisor  = 4

	// snapshotPause is how long to wait before retrying a failed snapshot.
	snapshotPause = 10 * time.Second

	// replayPause is the interval at which the progress of the replay is checked.
	replayPause = time.Second

	// markBytes is the granularity with which the size of the applied log is tracked.
	markBytes = 1 << 20
)

// A mark records the total bytes of the entries up to index.
type mark struct{ index, bytes uint64 }

// logSize tracks the size of the log that this node has applied since it started.
type logSize struct {
	mu         sync.Mutex
	applied    mark
	marks      []mark // ascending; cover the entries still in the log
	atSnapshot mark   // the value of applied when the last snapshot began
	covered    uint64 // bytes covered by the newest snapshot
	due        uint64 // new bytes that make another snapshot due; 0 for no limit
	overdue    chan struct{}

	mean    atomic.Uint64 // of the data in entries before the first mark; 0 until it is needed
	awaited atomic.Uint64 // the highest scaled threshold since the newest snapshot; the state may have shrunk
}

func (s *logSize) add(logs []*raft.Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range logs {
		if n := len(s.marks); n == 0 || s.applied.bytes-s.marks[n-1].bytes >= markBytes {
			s.marks = append(s.marks, mark{l.Index - 1, s.applied.bytes})
		}
		s.applied = mark{l.Index, s.applied.bytes + uint64(len(l.Data))}
	}
	if s.exceeded() {
		select {
		case s.overdue <- struct{}{}:
		default:
		}
	}
}

// index returns the last entry that was applied.
func (s *logSize) index() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.applied.index
}

// beginSnapshot records that a snapshot of the applied state has begun.
func (s *logSize) beginSnapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.atSnapshot = s.applied
}

// snapshotIndex returns the last entry of the snapshot that began last.
func (s *logSize) snapshotIndex() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.atSnapshot.index
}

// restored records that the state was replaced by a snapshot.
func (s *logSize) restored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marks, s.covered = nil, s.applied.bytes
	s.mean.Store(0)
}

// forget drops the marks of entries from first to last, if they were deleted from the log's beginning.
func (s *logSize) forget(first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for first <= s.applied.index && len(s.marks) > 1 && s.marks[1].index <= last {
		s.marks = s.marks[1:]
	}
}

// between estimates the data in the entries after one index and up to another. It counts only those
// after from and up to to, which the marks cover.
func (s *logSize) between(after, upTo uint64) (bytes, from, to uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.marks) == 0 {
		return 0, upTo, upTo
	}
	return s.bytesAt(max(after, upTo)) - s.bytesAt(after), s.marks[0].index, s.applied.index
}

// bytesAt interpolates the total at index between the marks.
func (s *logSize) bytesAt(index uint64) uint64 {
	if index >= s.applied.index {
		return s.applied.bytes
	}
	i, exact := slices.BinarySearchFunc(s.marks, index, func(m mark, index uint64) int { return cmp.Compare(m.index, index) })
	if exact || i == 0 {
		return s.marks[i].bytes
	}
	before, next := s.marks[i-1], s.applied
	if i < len(s.marks) {
		next = s.marks[i]
	}
	return before.bytes + (next.bytes-before.bytes)*(index-before.index)/(next.index-before.index)
}

// cover records a snapshot up to index. It returns the entry after which at most maxBytes of log
// lead up to index. large is false if this node has applied less than that in total.
func (s *logSize) cover(index, maxBytes uint64) (behind uint64, large bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.atSnapshot.index != index {
		return 0, false // it was sent by the leader
	}
	s.covered = s.atSnapshot.bytes
	for _, m := range s.marks {
		if s.covered-min(s.covered, m.bytes) <= maxBytes {
			return m.index, large
		}
		behind, large = m.index+1, true
	}
	return behind, large
}

// isDue sets the threshold to due bytes, and reports whether a snapshot is due.
func (s *logSize) isDue(due uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = due
	return s.exceeded()
}

// exceeded reports whether a snapshot is due. The caller must hold s.mu.
func (s *logSize) exceeded() bool { return s.due > 0 && s.applied.bytes-s.covered >= s.due }

// SnapshotLags reports whether the snapshot that is being written has fallen behind the log. A
// node that crashed now would replay everything since the previous one.
func (r *Raft) SnapshotLags() bool {
	s := &r.size
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.due > 0 && s.applied.bytes-s.atSnapshot.bytes >= max(minLagBytes, s.due/lagDivisor)
}

// snapshotBytes returns how many bytes of log make a snapshot due; 0 means no limit.
func (r *Raft) snapshotBytes() uint64 {
	if set := r.config.SnapshotBytes; set != 0 {
		return uint64(max(set, 0))
	}
	return r.defaultSnapshotBytes()
}

func (r *Raft) defaultSnapshotBytes() uint64 {
	return minSnapshotBytes + r.config.StateBytes()/stateDivisor
}

// boundLog takes a snapshot whenever the size of the log makes one due. stored is the last
// entry that the node had when it started.
func (r *Raft) boundLog(stored uint64) {
	for {
		var again <-chan time.Time
		if r.size.isDue(r.snapshotBytes()) && r.awaitReplay(stored) && r.Raft.Snapshot().Error() != nil {
			// Raft has logged why. The disk may be full, or the membership changing.
			again = time.After(snapshotPause)
		}
		overdue := r.size.overdue
		if again != nil {
			overdue = nil
		}
		select {
		case <-again:
		case <-overdue:
		case <-r.ctx.Done():
			return
		}
	}
}

// awaitReplay waits until the entries up to stored are applied, or applying them pauses. A snapshot
// in the middle would slow the start down, and leave the rest of the log for the next start. It
// returns false if Raft stops.
func (r *Raft) awaitReplay(stored uint64) bool {
	for before, now := uint64(0), r.size.index(); before < now && now < stored; before, now = now, r.size.index() {
		if !tick.Sleep(r.ctx, replayPause) {
			return false
		}
	}
	return true
}

// sizedSnapshots makes Raft keep fewer trailing entries when a snapshot completes and the log it
// covers is large.
type sizedSnapshots struct {
	raft.SnapshotStore
	raft *Raft
}

// Create implements raft.SnapshotStore.
func (s sizedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
	if err != nil {
		return nil, err
	}
	return &sizedSink{SnapshotSink: sink, Cache: blockcache.Of(sink), raft: s.raft, index: index}, nil
}

type sizedSink struct {
	raft.SnapshotSink
	blockcache.Cache
	raft   *Raft
	index  uint64
	closed bool
}

// Close implements io.Closer. Raft truncates the log right afterwards (takeSnapshot in its
// snapshot.go). It calls Close again after the state machine has done so.
func (s *sizedSink) Close() error {
	err := s.SnapshotSink.Close()
	if err == nil && !s.closed {
		s.closed = true
		s.raft.limitTrailingLogs(s.index)
	}
	return err
}

// limitTrailingLogs makes Raft keep the configured number of trailing entries, more if snapshots are
// further apart, or fewer if the entries are large. The remaining log reaches back to the previous
// snapshot, in case the new one is damaged.
func (r *Raft) limitTrailingLogs(index uint64) {
	due, keep := r.snapshotBytes(), r.config.Raft.TrailingLogs
	behind, large := r.size.cover(index, due+due/4)
	// The size of entries from before the start is unknown, so only the configured number of those stays.
	keep = max(keep, min(max(r.scaledThreshold(), r.size.awaited.Swap(0))*5/4, keep+r.LastIndex()-behind))
	if large && due > 0 {
		keep = min(keep, r.LastIndex()-behind)
	}
	if err := r.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs = keep }); err != nil {
		r.config.Logger.Warn("failed to limit the log by size", "error", err)
	}
}
