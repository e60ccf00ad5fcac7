package node

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

// maxPurgePause is the longest time between two attempts to finish a purge.
const maxPurgePause = time.Minute

// purge purges a key, and returns the index of that entry.
func (net *network) purge(key string) uint64 {
	net.t.Helper()
	leader := net.leader()
	result, err := leader.Propose(net.t.Context(), command.Purge([]byte(key), []byte(key+"\x00")))
	if err != nil || result.Err != nil {
		net.t.Fatalf("purge: %v, %v", err, result.Err)
	}
	return leader.State().Purged()
}

func (net *network) awaitPurged(n *testNode, index uint64) {
	net.t.Helper()
	net.await("the purge on "+n.ID(), func() bool {
		s := n.Status()
		return s.AppliedIndex >= index && !s.PurgePending
	})
	first, _ := n.cfg.Store.FirstIndex()
	snapshots, _ := n.cfg.Snapshots.List()
	if first != 0 && first <= index || len(snapshots) == 0 || snapshots[0].Index < index {
		net.t.Errorf("%s has the log from %d and the snapshots %v after a purge at %d", n.ID(), first, snapshots, index)
	}
}

func TestPurgeReachesEveryMember(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		net.put(nodes[0], "password", "leaked")
		net.put(nodes[0], "password", "new")
		net.kill(nodes[2])
		net.purge("password")
		index := net.purge("password")
		for _, n := range nodes[:2] {
			net.awaitPurged(n, index)
			if last, _ := n.cfg.Store.LastIndex(); last == 0 {
				t.Errorf("the log of %s is empty, although it may lead", n.ID())
			}
		}
		back := net.start(nodes[2].cfg)
		net.awaitPurged(back, index)
		net.put(net.leader(), "later", "value")
		net.awaitKey(back, "later", "value")
	})
}

// A purge that fails is retried, also after a restart, and is not repeated once it is finished.
func TestPurgeResumes(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var calls atomic.Int32
		var works atomic.Bool
		cfg := net.config("n0")
		cfg.Bootstrap = true
		cfg.OnPurge = func(context.Context) error {
			if calls.Add(1); !works.Load() {
				return errors.New("the disk is full")
			}
			return nil
		}
		n := net.start(cfg)
		cfg.Bootstrap = false
		index := net.purge("password")
		net.await("a retry", func() bool { return calls.Load() >= 2 })
		if !n.Status().PurgePending {
			t.Error("the purge is not pending, although it failed")
		}
		net.kill(n)
		works.Store(true)
		n = net.start(cfg)
		net.awaitPurged(n, index)

		before := calls.Load()
		net.kill(n)
		n = net.start(cfg)
		time.Sleep(time.Minute)
		if calls.Load() != before || n.Status().PurgePending {
			t.Error("a finished purge was repeated after a restart")
		}
	})
}

func TestPurgeWaitsForSpace(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var free atomic.Uint64
		cfg := net.config("n0")
		cfg.Bootstrap = true
		cfg.CheckSpace = spaceFor(&free)
		n := net.start(cfg)
		net.put(net.leader(), "token", "leaked")
		index := net.purge("token")
		time.Sleep(5 * time.Second)
		if all, _ := n.cfg.Snapshots.List(); len(all) > 0 || !n.Status().PurgePending {
			t.Errorf("without space, got the snapshots %v, and the purge is pending: %v", all, n.Status().PurgePending)
		}
		free.Store(1 << 20)
		time.Sleep(maxPurgePause)
		net.awaitPurged(n, index)
	})
}

// lingering is a snapshot store without [SnapshotPurger] that may list an old snapshot too.
type lingering struct {
	raft.SnapshotStore
	keepsOld atomic.Bool
}

func (s *lingering) List() ([]*raft.SnapshotMeta, error) {
	all, err := s.SnapshotStore.List()
	if len(all) > 0 && s.keepsOld.Load() {
		all = append(all, &raft.SnapshotMeta{ID: "old", Index: 1})
	}
	return all, err
}

func TestPurgeIsPendingWhileOlderSnapshotsRemain(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		snapshots := &lingering{SnapshotStore: cfg.Snapshots}
		snapshots.keepsOld.Store(true)
		cfg.Bootstrap, cfg.Snapshots = true, snapshots
		n := net.start(cfg)
		net.put(net.leader(), "token", "leaked")
		index := net.purge("token")
		time.Sleep(5 * time.Second)
		if !n.Status().PurgePending {
			t.Error("the purge has finished, although an older snapshot remains")
		}
		snapshots.keepsOld.Store(false)
		time.Sleep(maxPurgePause)
		net.awaitPurged(n, index)
	})
}

// spaceFor returns a space check for a disk with as many bytes as free holds.
func spaceFor(free *atomic.Uint64) func(uint64) error {
	return func(bytes uint64) error {
		if bytes > free.Load() {
			return errors.New("the disk is nearly full")
		}
		return nil
	}
}

// putRandom writes a key several times, with values of 1 MiB that do not compress.
func (net *network) putRandom(key string, times int) {
	value := make([]byte, 1<<20)
	for range times {
		_, _ = rand.Read(value) // never fails
		net.put(net.leader(), key, string(value))
	}
}

func TestPurgeMeasuresItsSnapshot(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var free atomic.Uint64
		free.Store(3 << 19) // more than the previous snapshot, and than the keys
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.CheckSpace = true, spaceFor(&free)
		n := net.start(cfg)
		net.awaitPurged(n, net.purge("token"))
		net.putRandom("large", 2)
		index := net.purge("token")
		time.Sleep(5 * time.Second)
		if all, _ := n.cfg.Snapshots.List(); all[0].Index >= index {
			t.Errorf("got a snapshot of %d bytes, with space for %d", all[0].Size, free.Load())
		}
		free.Store(1 << 30)
		time.Sleep(maxPurgePause)
		net.awaitPurged(n, index)
	})
}

func TestLeaderWithoutSpaceDoesNotBlockFollowers(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.CheckSpace = true, spaceFor(new(atomic.Uint64))
		leader := net.start(cfg)
		net.leader()
		follower := net.join(net.config("n1"))
		for range 2 { // the second purge comes while the leader waits to retry the first
			began := time.Now()
			net.awaitPurged(follower, net.purge("token"))
			if took := time.Since(began); took > 5*time.Second || !leader.Status().PurgePending {
				t.Errorf("the follower took %v, and the leader's purge is pending: %v", took, leader.Status().PurgePending)
			}
			time.Sleep(5 * maxPurgePause)
		}
	})
}

// rewritingStore records how many entries Scrub would have to copy.
type rewritingStore struct {
	Store
	copied atomic.Uint64
}

func (s *rewritingStore) Scrub() error {
	first, _ := s.FirstIndex()
	last, _ := s.LastIndex()
	s.copied.Store(last - first + 1)
	return nil
}

func TestStatusReportsStoreWithoutScrub(t *testing.T) {
	for _, scrubs := range []bool{false, true} {
		bubble(t, func(t *testing.T, net *network) {
			cfg := net.config("n0")
			cfg.Bootstrap, cfg.Snapshots = true, struct{ raft.SnapshotStore }{cfg.Snapshots} // as if on a disk
			if scrubs {
				cfg.Store = &rewritingStore{Store: cfg.Store}
			}
			if got := net.start(cfg).Status().CannotScrub; got == scrubs {
				t.Errorf("got CannotScrub %t, want %t", got, !scrubs)
			}
		})
	}
}

// The log grows while a purge waits. It is not rewritten in full, nor without space.
func TestPurgeShortensTheLogBeforeScrubbing(t *testing.T) {
	for _, waitsFor := range []string{"the snapshot", "Scrub"} {
		t.Run(waitsFor, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				var free, logFree atomic.Uint64
				cfg := net.config("n0")
				store := &rewritingStore{Store: cfg.Store}
				cfg.Bootstrap, cfg.Store, cfg.CheckSpace, cfg.CheckLogSpace = true, store, spaceFor(&free), spaceFor(&logFree)
				if waitsFor == "Scrub" {
					free.Store(1 << 30)
				}
				n := net.start(cfg)
				index := net.purge("token")
				time.Sleep(5 * time.Second)
				net.putRandom("large", 17) // a purge rewrites up to 16 MiB
				free.Store(1 << 30)
				logFree.Store(1 << 20)
				time.Sleep(2 * maxPurgePause)
				if store.copied.Load() != 0 {
					t.Error("the log was scrubbed without space for it")
				}
				logFree.Store(3 << 20)
				time.Sleep(maxPurgePause)
				net.awaitPurged(n, index)
				if got := store.copied.Load(); got != 1 {
					t.Errorf("Scrub copied %d entries, want only the last", got)
				}
			})
		})
	}
}

// Timed snapshots of a large state wait for more entries, unless they are configured. A purge never waits.
func TestLargeStateDelaysOnlyTimedSnapshots(t *testing.T) {
	const threshold = 8192
	for _, timing := range []Timing{{}, {SnapshotThreshold: threshold}, {SnapshotInterval: time.Minute}, {TrailingLogs: 100}} {
		bubble(t, func(t *testing.T, net *network) {
			cfg := net.config("n0")
			cfg.Bootstrap, cfg.Timing = true, timing
			n := net.start(cfg)
			for _, key := range "abcdefghi" {
				net.put(net.leader(), string(key), strings.Repeat("v", 1<<20))
			}
			time.Sleep(time.Minute)
			scales := timing == Timing{}
			if got := n.Status().SnapshotAfter; got > threshold != scales {
				t.Errorf("%+v: a snapshot is due after %d entries; want more than %d: %t", timing, got, threshold, scales)
			}
			if scales {
				net.awaitPurged(n, net.purge("a"))
			}
		})
	}
}
