package raftguard

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// hashicorp/raft keeps a leader whose disk hangs or is slow, because its heartbeats need no disk
// (hashicorp/raft#503). To decide whether another member would do better, a leader must know the
// others' disks as well as its own. So each node times its writes, and a follower reports the result
// in each response to a heartbeat; see wire.go.

// Disk describes the writes to a node's log store. Its durations exclude pauses of the process.
type Disk struct {
	Pending time.Duration // age of the write in progress; 0 if there is none
	Last    time.Duration // duration of the last write that has returned
	// Typical is the median duration of the newest appends, each counted per MiB if it is larger:
	// a leader's are larger than a follower's.
	Typical time.Duration
}

// Latency returns how long a write takes at least, judging by the newest ones.
func (d Disk) Latency() time.Duration { return max(d.Pending, d.Last) }

// While a write is pending, a timer notes every awakeInterval that the process runs. A gap of minPause
// means that it did not, as during the migration of a virtual machine.
const (
	awakeInterval = 100 * time.Millisecond
	minPause      = 250 * time.Millisecond
)

// timedStore times the writes of entries, terms and votes, which happen one at a time.
type timedStore struct {
	Store

	mu     sync.Mutex
	began  time.Time // of the write in progress, or zero
	last   time.Duration
	writes uint64           // that have returned
	recent [9]time.Duration // of appends, newest first

	awake   time.Time // when the process last ran during the write in progress
	timer   *time.Timer
	ticking bool
}

func (s *timedStore) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
	s.awake = s.began
	if s.timer == nil {
		s.timer = time.AfterFunc(awakeInterval, s.tick)
	} else if !s.ticking {
		s.timer.Reset(awakeInterval)
	}
	s.ticking = true
}

func (s *timedStore) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ticking = !s.began.IsZero(); s.ticking {
		s.pending()
		s.timer.Reset(awakeInterval)
	}
}

// pending returns the age of the write in progress, without pauses. The caller must hold s.mu.
func (s *timedStore) pending() time.Duration {
	now := time.Now()
	if gap := now.Sub(s.awake); gap >= minPause {
		s.began = s.began.Add(gap)
	}
	s.awake = now
	return now.Sub(s.began)
}

// end is called with the bytes of the entries that were appended, if any.
func (s *timedStore) end(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.began.IsZero() {
		s.last = s.pending()
		s.began = time.Time{}
	}
	if s.writes++; bytes > 0 {
		copy(s.recent[1:], s.recent[:])
		s.recent[0] = s.last / time.Duration(1+bytes>>20)
	}
}

// StoreLogs implements raft.LogStore.
func (s *timedStore) StoreLogs(logs []*raft.Log) error {
	bytes := 0
	for _, l := range logs {
		bytes += len(l.Data)
	}
	s.begin()
	defer s.end(bytes)
	return s.Store.StoreLogs(logs)
}

// Set implements raft.StableStore.
func (s *timedStore) Set(key, value []byte) error {
	s.begin()
	defer s.end(0)
	return s.Store.Set(key, value)
}

// SetUint64 implements raft.StableStore.
func (s *timedStore) SetUint64(key []byte, value uint64) error {
	s.begin()
	defer s.end(0)
	return s.Store.SetUint64(key, value)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (s *timedStore) IsMonotonic() bool {
	store, ok := s.Store.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

// Disk describes this node's disk, and returns how many writes it has completed.
func (r *Raft) Disk() (d Disk, writes uint64) {
	s := &r.disk
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.Last = s.last; !s.began.IsZero() {
		d.Pending = s.pending()
	}
	sorted := s.recent
	slices.Sort(sorted[:])
	d.Typical = sorted[len(sorted)/2]
	return d, s.writes
}

// DiskOf returns what a member has last reported about its disk, and a time before it did. That time
// is zero if it has reported nothing, for example because it runs an older release.
func (r *Raft) DiskOf(id raft.ServerID) (d Disk, asOf time.Time) {
	f := r.followers.of(id)
	return f.disk, f.wall.sent
}
