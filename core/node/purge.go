package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/internal/await"
)

// A purge removes versions from the state, but older snapshots and log entries still hold them.
// Each member removes those on its own, whenever its state has a newer purge than the one recorded
// under purgedKey. Every step can be repeated and the record is written last, so it does not matter
// how the member learned of the purge, or where it was interrupted.

// purgedKey is the key under which the Store has the index of the last purge that was finished.
// Package storage/migrate copies it.
const purgedKey = "keyval/Purged"

const (
	// A failed step is retried after minPurgePause, doubling up to maxPurgePause.
	minPurgePause = time.Second
	maxPurgePause = time.Minute

	// followerGrace is how many heartbeat timeouts a leader keeps the entries up to a purge for a
	// follower that lacks them. Afterwards that follower needs a snapshot.
	followerGrace = 3
)

// SnapshotPurger is implemented by a snapshot store that keeps more than its newest snapshot.
// Without it, a purge is pending until new snapshots have replaced all older ones.
type SnapshotPurger interface {
	// Fence keeps new snapshots from reusing files that snapshots before index have written.
	Fence(index uint64)
	// Purge removes all data that snapshots before index have written. It reports false, and removes
	// nothing, if it first needs a new snapshot. It is not called while such an older snapshot is
	// being written.
	Purge(index uint64) (done bool, err error)
}

// scrubber is logstore.Scrubber.
type scrubber interface{ Scrub() error }

// purges is what a replica knows about purges.
type purges struct {
	applied  atomic.Uint64 // index of the newest one in the state, as last noted
	finished atomic.Uint64 // index of the newest one that has also left the disk
	pinned   atomic.Uint64 // index of the last snapshot that this process began to write
	changed  await.Signal  // when applied has changed
}

func (p *purges) note(index uint64) {
	if p.applied.Swap(index) != index {
		p.changed.Send()
	}
}

// loadPurged reads which purge was finished last.
func (n *Node) loadPurged() {
	index, _ := n.cfg.Store.GetUint64([]byte(purgedKey)) // without a record, the work is repeated
	n.replica.purges.finished.Store(index)
}

// purgePending reports whether this node's files may still hold versions that its state has purged.
func (n *Node) purgePending() bool { return n.state().Purged() > n.replica.purges.finished.Load() }

// finishPurges removes purged versions from the disk until the node closes. Purges that are applied
// in the meantime share the next round.
func (n *Node) finishPurges() {
	p, pause := &n.replica.purges, minPurgePause
	for {
		changed := p.changed.Next()
		index := n.state().Purged()
		if index <= p.finished.Load() {
			select {
			case <-changed:
				continue
			case <-n.ctx.Done():
				return
			}
		}
		began := time.Now()
		err := n.finishPurge(index)
		if err == nil {
			n.log.Info("finished a purge: older log entries and snapshots are removed", "index", index, "took", time.Since(began).Round(time.Millisecond))
			p.finished.Store(index)
			pause = minPurgePause
			continue
		}
		if n.ctx.Err() != nil {
			return
		}
		n.log.Warn("failed to finish a purge: this node's files may still hold the purged values", "index", index, "retry_in", pause, "error", err)
		if !await.Sleep(n.ctx, pause) {
			return
		}
		pause = min(2*pause, maxPurgePause)
	}
}

// finishPurge removes everything from the disk that was written up to the entry at index.
func (n *Node) finishPurge(index uint64) error {
	if err := n.purgeSnapshots(index); err != nil {
		return err
	}
	if err := n.purgeLog(index); err != nil {
		return err
	}
	if store, ok := n.cfg.Store.(scrubber); ok {
		if err := n.checkSpace(0); err != nil {
			return err
		}
		if err := store.Scrub(); err != nil {
			return fmt.Errorf("erase deleted log entries: %w", err)
		}
	} else if _, inMemory := n.cfg.Snapshots.(*MemorySnapshots); !inMemory {
		n.log.Warn("the log store has no method Scrub, so its files may still hold the purged values: implement logstore.Scrubber, or forward it in the store's wrapper")
	}
	if n.cfg.OnPurge != nil {
		if err := n.cfg.OnPurge(n.ctx); err != nil {
			return err
		}
	}
	return n.cfg.Store.SetUint64([]byte(purgedKey), index)
}

// purgeSnapshots leaves only snapshots from index on, and takes one if necessary.
func (n *Node) purgeSnapshots(index uint64) error {
	if store, ok := n.cfg.Snapshots.(SnapshotPurger); ok {
		store.Fence(index)
	}
	// An older snapshot may still be in progress. Raft writes one at a time, so a new one waits for it.
	if pinned := n.replica.purges.pinned.Load(); pinned == 0 || pinned >= index {
		if done, err := n.dropSnapshots(index); done || err != nil {
			return err
		}
	}
	if err := n.checkSpace(n.snapshotSize()); err != nil {
		return err
	}
	if err := n.raft.Snapshot().Error(); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	if done, err := n.dropSnapshots(index); done || err != nil {
		return err
	}
	return errors.New("the snapshot store keeps an older snapshot, or cannot read the new one")
}

func (n *Node) checkSpace(bytes uint64) error {
	if n.cfg.CheckSpace == nil {
		return nil
	}
	return n.cfg.CheckSpace(bytes)
}

// snapshotSize estimates the size of a snapshot that shares no files with the previous one.
func (n *Node) snapshotSize() uint64 {
	if all, err := n.cfg.Snapshots.List(); err == nil && len(all) > 0 {
		return uint64(max(0, all[0].Size))
	}
	return n.state().Size()
}

func (n *Node) dropSnapshots(index uint64) (done bool, err error) {
	if store, ok := n.cfg.Snapshots.(SnapshotPurger); ok {
		return store.Purge(index)
	}
	all, err := n.cfg.Snapshots.List()
	return len(all) > 0 && all[len(all)-1].Index >= index, err
}

// purgeLog deletes the entries up to index. The log must keep a later entry, so the leader of an idle
// cluster adds one.
func (n *Node) purgeLog(index uint64) error {
	timeout := n.cfg.Timing.HeartbeatTimeout
	for began := time.Now(); ; {
		applied, term := n.state().Index()
		leads := n.raft.State() == raft.Leader
		if leads && applied == index {
			ctx, cancel := context.WithTimeout(n.ctx, timeout)
			_ = n.propose(ctx, command.Noop()) // it is retried below
			cancel()
		} else if !leads || time.Since(began) > followerGrace*timeout || !n.followerLacks(index+1) {
			if dropped, err := n.raft.DropLog(index, applied, term); dropped || err != nil {
				return err
			}
		}
		if time.Since(began) > 10*followerGrace*timeout {
			return errors.New("no entry was committed after the purge: the node needs a leader")
		}
		if !await.Sleep(n.ctx, timeout/20) {
			return ErrClosed
		}
	}
}

// followerLacks reports whether a follower that responds to this leader lacks the entry at index.
func (n *Node) followerLacks(index uint64) bool {
	return slices.ContainsFunc(n.servers(), func(s raft.Server) bool {
		last := n.contacts.last(s.ID)
		return s.ID != n.raftID() && last.lastIndex < index && time.Since(last.sent) < n.cfg.Timing.HeartbeatTimeout
	})
}
