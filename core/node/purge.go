package node

import (
	"context"
	"errors"
	"fmt"
	"math"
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

	// maxRewrite is how many bytes of entries may follow a purge. A log store may rewrite them all to
	// erase the earlier ones, which takes time and space, so more are cut off with a snapshot.
	maxRewrite = 16 << 20
	// entryOverhead is about what a log store needs for an entry beside its data.
	entryOverhead = 64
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
	applied       atomic.Uint64 // index of the newest one in the state, as last noted
	finished      atomic.Uint64 // index of the newest one that has also left the disk
	snapshotIndex atomic.Uint64 // index of the last snapshot that this process began to write
	changed       await.Signal  // when applied has changed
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
		select {
		case <-time.After(pause):
		case <-changed: // the followers need an entry after the new purge
		case <-n.ctx.Done():
			return
		}
		pause = min(2*pause, maxPurgePause)
	}
}

// finishPurge removes everything from the disk that was written up to the entry at index.
func (n *Node) finishPurge(index uint64) error {
	n.appendAfter(index) // the followers need it, even if this node cannot go on
	began := n.replica.purges.snapshotIndex.Load()
	if err := n.purgeSnapshots(index); err != nil {
		return err
	}
	cut, err := n.chooseCut(index, n.replica.purges.snapshotIndex.Load() != began)
	if err != nil {
		return err
	}
	n.awaitLogReader(cut)
	if err := n.purgeLog(index, cut); err != nil {
		return err
	}
	if err := n.scrubLog(); err != nil {
		return err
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
	if began := n.replica.purges.snapshotIndex.Load(); began == 0 || began >= index {
		if done, err := n.dropSnapshots(index); done || err != nil {
			return err
		}
	}
	if err := n.snapshotIfItFits(); err != nil {
		return err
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

func (n *Node) checkLogSpace(bytes uint64) error {
	if n.cfg.CheckLogSpace == nil {
		return n.checkSpace(bytes)
	}
	return n.cfg.CheckLogSpace(bytes)
}

// snapshotIfItFits takes a snapshot, unless that may fill the disk.
func (n *Node) snapshotIfItFits() error {
	if n.cfg.CheckSpace != nil {
		if err := n.checkSpace(0); err != nil { // spares the measuring
			return err
		}
		size, err := n.snapshotSize()
		if err == nil {
			err = n.checkSpace(size)
		}
		if err != nil {
			return err
		}
	}
	if err := n.raft.Snapshot().Error(); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return nil
}

// snapshotSize measures a snapshot that shares no files with the previous one. An estimate would be
// far off, because the state may have grown since then, and may or may not compress.
func (n *Node) snapshotSize() (uint64, error) {
	snapshot := n.state().Snapshot()
	defer snapshot.Release()
	size, err := snapshot.WriteTo(discard{n.ctx})
	return uint64(size), err //nolint:gosec // a size
}

// discard is like [io.Discard], but fails once its context ends.
type discard struct{ ctx context.Context }

func (d discard) Write(b []byte) (int, error) { return len(b), d.ctx.Err() }

func (n *Node) dropSnapshots(index uint64) (done bool, err error) {
	if store, ok := n.cfg.Snapshots.(SnapshotPurger); ok {
		return store.Purge(index)
	}
	all, err := n.cfg.Snapshots.List()
	return len(all) > 0 && all[len(all)-1].Index >= index, err
}

// appendAfter makes a leader add an entry after the one at index, if that is the last. A member cannot
// delete its log up to there until then.
func (n *Node) appendAfter(index uint64) {
	if applied, _ := n.state().Index(); applied == index && n.raft.State() == raft.Leader {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Timing.HeartbeatTimeout)
		defer cancel()
		_ = n.propose(ctx, command.Noop()) // purgeLog retries it
	}
}

// chooseCut returns the index up to which the log is deleted for the purge at index: that of the newest
// snapshot, if the log has grown much since the purge. fresh means that this snapshot was just taken.
func (n *Node) chooseCut(index uint64, fresh bool) (uint64, error) {
	if _, scrubs := n.cfg.Store.(scrubber); !scrubs {
		return index, nil
	}
	if size, err := n.logBytes(index, maxRewrite); size <= maxRewrite || err != nil {
		return index, err
	}
	if !fresh {
		if err := n.snapshotIfItFits(); err != nil { // scrubLog may still find enough space
			n.log.Warn("failed to shorten the log before erasing its deleted entries", "error", err)
		}
	}
	all, err := n.cfg.Snapshots.List()
	if err != nil || len(all) == 0 {
		return index, err
	}
	return max(index, all[0].Index), nil
}

// logBytes returns the size of the entries after an index. It stops counting beyond limit.
func (n *Node) logBytes(after, limit uint64) (size uint64, err error) {
	first, firstErr := n.cfg.Store.FirstIndex()
	last, err := n.cfg.Store.LastIndex()
	err = errors.Join(firstErr, err)
	for index := max(first, after+1); index <= last && size <= limit && err == nil; index++ {
		var entry raft.Log
		switch err = n.cfg.Store.GetLog(index, &entry); {
		case err == nil:
			size, err = size+entryOverhead+uint64(len(entry.Data)), n.ctx.Err()
		case errors.Is(err, raft.ErrLogNotFound): // it was deleted meanwhile
			err = nil
		}
	}
	if err != nil {
		return 0, fmt.Errorf("measure the log: %w", err)
	}
	return size, nil
}

// cannotScrub reports whether the log store has files from which it cannot erase deleted entries.
func (n *Node) cannotScrub() bool {
	_, scrubs := n.cfg.Store.(scrubber)
	_, inMemory := n.cfg.Snapshots.(*MemorySnapshots)
	return !scrubs && !inMemory
}

// scrubLog erases the deleted entries from the log store's files, unless that may fill the disk.
func (n *Node) scrubLog() error {
	store, scrubs := n.cfg.Store.(scrubber)
	if !scrubs {
		if n.cannotScrub() {
			n.log.Warn("the log store has no method Scrub, so its files may still hold the purged values: implement logstore.Scrubber, or forward it in the store's wrapper")
		}
		return nil
	}
	size, err := n.logBytes(0, math.MaxUint64)
	if err != nil {
		return err
	}
	if err := n.checkLogSpace(2 * size); err != nil { // pebble may write an entry twice before it frees the old copies
		return err
	}
	if err := store.Scrub(); err != nil {
		return fmt.Errorf("erase deleted log entries: %w", err)
	}
	return nil
}

// purgeLog deletes the entries up to index, and those up to cut except the last applied one: the log
// must keep an entry.
func (n *Node) purgeLog(index, cut uint64) error {
	timeout := n.cfg.Timing.HeartbeatTimeout
	for began := time.Now(); ; {
		n.appendAfter(index)
		applied, term := n.state().Index()
		upTo := max(index, min(cut, applied-1))
		if n.raft.State() != raft.Leader || time.Since(began) > followerGrace*timeout || !n.followerLacks(upTo+1) {
			if dropped, err := n.raft.DropLog(upTo, applied, term); dropped || err != nil {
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
		p := n.peerState(s.ID)
		return s.ID != n.raftID() && p.LastIndex < index && p.Responds()
	})
}
