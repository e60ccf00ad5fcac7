package node

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
)

// purge purges a key, and returns the index of that entry.
func (net *network) purge(key string) uint64 {
	net.t.Helper()
	leader := net.leader()
	result, err := leader.Propose(net.t.Context(), command.Purge([]byte(key), []byte(key+"\x00")))
	if err != nil || result.Err != nil {
		net.t.Fatalf("purge: %v, %v", err, result.Err)
	}
	return leader.state().Purged()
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
		cfg.CheckSpace = func(bytes uint64) error {
			if bytes > free.Load() {
				return errors.New("the disk is nearly full")
			}
			return nil
		}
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
