package raftguard

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft bounds the log by the number of its entries alone, and one of them may
// have mebibytes. So a node makes a snapshot also when much was written since the last,
// and keeps less of the log behind it when that is large. This file may go when a size can
// be set beside SnapshotThreshold and TrailingLogs.

const (
	// minSnapshotBytes of entries since the last snapshot make one due, and beside them
	// a part of what the state has: a large one costs much to write.
	minSnapshotBytes = 64 << 20
	stateDivisor     = 4

	// snapshotPause is how long a snapshot that failed is not tried again.
	snapshotPause = 10 * time.Second

	// markBytes is how exactly the size of what was applied is remembered.
	markBytes = 1 << 20
)

// A mark says that the entries up to index had so many bytes.
type mark struct{ index, bytes uint64 }

// logSize is how large the log is that this node has applied since it started.
type logSize struct {
	mu      sync.Mutex
	applied mark
	marks   []mark // ascending, of what the log still has
	pinned  mark   // applied when the last snapshot was begun
	covered uint64 // bytes of what the newest snapshot covers
	due     uint64 // bytes since then that make another due; 0 for any number
	overdue chan struct{}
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
	if s.due > 0 && s.applied.bytes-s.covered >= s.due {
		select {
		case s.overdue <- struct{}{}:
		default:
		}
	}
}

// pin notes that a snapshot of what is applied is begun.
func (s *logSize) pin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pinned = s.applied
}

// restored notes that the state is a snapshot's.
func (s *logSize) restored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marks, s.covered = nil, s.applied.bytes
}

// cover notes that there is a snapshot of all up to index, and returns the entry behind
// which no more than so many bytes lead there; false if all that this node has applied
// are less.
func (s *logSize) cover(index, maxBytes uint64) (behind uint64, large bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pinned.index != index {
		return 0, false // it was sent by the leader
	}
	s.covered = s.pinned.bytes
	for len(s.marks) > 0 && s.covered-min(s.covered, s.marks[0].bytes) > maxBytes {
		behind, large = s.marks[0].index+1, true
		s.marks = s.marks[1:]
	}
	if large && len(s.marks) > 0 {
		behind = s.marks[0].index
	}
	return behind, large
}

// isDue says whether a snapshot is, which it is from so many bytes on.
func (s *logSize) isDue(due uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = due
	return due > 0 && s.applied.bytes-s.covered >= due
}

// snapshotBytes is how many bytes of log make a snapshot due; 0 for any number.
func (r *Raft) snapshotBytes() uint64 {
	if set := r.config.SnapshotBytes; set != 0 {
		return uint64(max(set, 0))
	}
	return minSnapshotBytes + r.config.StateBytes()/stateDivisor
}

// boundLog makes a snapshot whenever one is due by the size of the log.
func (r *Raft) boundLog() {
	for {
		var again <-chan time.Time
		if r.size.isDue(r.snapshotBytes()) && r.Raft.Snapshot().Error() != nil {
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

// sizedSnapshots has Raft keep less of the log when a snapshot is whole and the log
// behind it is large.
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
	return &sizedSink{SnapshotSink: sink, raft: s.raft, index: index}, nil
}

type sizedSink struct {
	raft.SnapshotSink
	raft   *Raft
	index  uint64
	closed bool
}

// Close implements io.Closer. Raft cuts the log right after it (takeSnapshot in its
// snapshot.go), and closes what the state machine has closed.
func (s *sizedSink) Close() error {
	err := s.SnapshotSink.Close()
	if err == nil && !s.closed {
		s.closed = true
		s.raft.limitTrailingLogs(s.index)
	}
	return err
}

// limitTrailingLogs has Raft keep as many entries behind a snapshot as it was told to, or fewer
// if they are large. What is left reaches back to the snapshot before, which is there in
// case that the new one is damaged.
func (r *Raft) limitTrailingLogs(index uint64) {
	due, keep := r.snapshotBytes(), r.config.Raft.TrailingLogs
	if behind, large := r.size.cover(index, due+due/4); large && due > 0 {
		keep = min(keep, r.LastIndex()-behind)
	}
	c := r.ReloadableConfig()
	if c.TrailingLogs == keep {
		return
	}
	c.TrailingLogs = keep
	if err := r.ReloadConfig(c); err != nil {
		r.config.Logger.Warn("the log is not cut by its size", "error", err)
	}
}
