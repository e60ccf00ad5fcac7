package purge

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// followerGrace is how many heartbeat timeouts a leader keeps the entries up to a purge for a
	// follower that lacks them. Afterwards that follower needs a snapshot.
	followerGrace = 3
	// readerGrace is how long a purge keeps entries for a reader of the log. Nothing else waits for one.
	readerGrace = 3 * time.Second

	// maxRewrite is how many bytes of entries may follow a purge. A log store may rewrite them all to
	// erase the earlier ones, which takes time and space, so more are cut off with a snapshot.
	maxRewrite = 16 << 20
	// EntryOverhead is about what a log store needs for an entry beside its data.
	EntryOverhead = 64
)

// snapshotPurger is node.SnapshotPurger.
type snapshotPurger interface {
	Fence(index uint64)
	Purge(index uint64) (done bool, err error)
}

// scrubber is logstore.Scrubber.
type scrubber interface{ Scrub() error }

// finish removes everything from the disk that was written up to the entry at index.
func (p *Purger) finish(ctx context.Context, index uint64) error {
	p.appendAfter(ctx, index) // the followers need it, even if this node cannot go on
	began := p.snapshotIndex.Load()
	if err := p.purgeSnapshots(ctx, index); err != nil {
		return err
	}
	cut, err := p.chooseCut(ctx, index, p.snapshotIndex.Load() != began)
	if err != nil {
		return err
	}
	p.awaitLogReader(ctx, cut)
	if err := p.purgeLog(ctx, index, cut); err != nil {
		return err
	}
	if err := p.scrubLog(ctx); err != nil {
		return err
	}
	if p.cfg.OnPurge != nil {
		if err := p.cfg.OnPurge(ctx); err != nil {
			return err
		}
	}
	return p.cfg.Store.SetUint64([]byte(purgedKey), index)
}

// purgeSnapshots leaves only snapshots from index on, and takes one if necessary.
func (p *Purger) purgeSnapshots(ctx context.Context, index uint64) error {
	if store, ok := p.cfg.Snapshots.(snapshotPurger); ok {
		store.Fence(index)
	}
	// An older snapshot may still be in progress. Raft writes one at a time, so a new one waits for it.
	if began := p.snapshotIndex.Load(); began == 0 || began >= index {
		if done, err := p.dropSnapshots(index); done || err != nil {
			return err
		}
	}
	if err := p.snapshotIfItFits(ctx); err != nil {
		return err
	}
	if done, err := p.dropSnapshots(index); done || err != nil {
		return err
	}
	return errors.New("the snapshot store keeps an older snapshot, or cannot read the new one")
}

// snapshotIfItFits takes a snapshot, unless that may fill the disk.
func (p *Purger) snapshotIfItFits(ctx context.Context) error {
	if p.cfg.CheckSpace != nil {
		if err := p.cfg.CheckSpace(0); err != nil { // spares the measuring
			return err
		}
		size, err := p.snapshotSize(ctx)
		if err == nil {
			err = p.cfg.CheckSpace(size)
		}
		if err != nil {
			return err
		}
	}
	if err := p.raft.Snapshot(); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return nil
}

// snapshotSize measures a snapshot that shares no files with the previous one. An estimate would be
// far off, because the state may have grown since then, and may or may not compress.
func (p *Purger) snapshotSize(ctx context.Context) (uint64, error) {
	size, err := p.raft.State().Snapshot().Drain(discard{ctx})
	return uint64(size), err
}

// discard is like [io.Discard], but fails once its context ends.
type discard struct{ ctx context.Context }

func (d discard) Write(b []byte) (int, error) { return len(b), d.ctx.Err() }

func (p *Purger) dropSnapshots(index uint64) (done bool, err error) {
	if store, ok := p.cfg.Snapshots.(snapshotPurger); ok {
		return store.Purge(index)
	}
	all, err := p.cfg.Snapshots.List()
	return len(all) > 0 && all[len(all)-1].Index >= index, err
}

// appendAfter makes a leader add an entry after the one at index, if that is the last. A member cannot
// delete its log up to there until then.
func (p *Purger) appendAfter(ctx context.Context, index uint64) {
	if applied, _ := p.raft.State().Index(); applied == index && p.raft.Leads() {
		ctx, cancel := context.WithTimeout(ctx, p.cfg.HeartbeatTimeout)
		defer cancel()
		_ = p.raft.Propose(ctx, command.Noop()) // purgeLog retries it
	}
}

// chooseCut returns the index up to which the log is deleted for the purge at index: that of the newest
// snapshot, if the log has grown much since the purge. fresh means that this snapshot was just taken.
func (p *Purger) chooseCut(ctx context.Context, index uint64, fresh bool) (uint64, error) {
	if _, scrubs := p.cfg.Store.(scrubber); !scrubs {
		return index, nil
	}
	if size, err := LogBytes(ctx, p.cfg.Store, index, maxRewrite); size <= maxRewrite || err != nil {
		return index, err
	}
	if !fresh {
		if err := p.snapshotIfItFits(ctx); err != nil { // scrubLog may still find enough space
			p.cfg.Logger.Warn("failed to shorten the log before erasing its deleted entries", "error", err)
		}
	}
	all, err := p.cfg.Snapshots.List()
	if err != nil || len(all) == 0 {
		return index, err
	}
	return max(index, all[0].Index), nil
}

// LogBytes returns the size of the entries after an index. It stops counting beyond limit.
func LogBytes(ctx context.Context, store Store, after, limit uint64) (size uint64, err error) {
	first, firstErr := store.FirstIndex()
	last, err := store.LastIndex()
	err = errors.Join(firstErr, err)
	for index := max(first, after+1); index <= last && size <= limit && err == nil; index++ {
		var entry raft.Log
		switch err = store.GetLog(index, &entry); {
		case err == nil:
			size, err = size+EntryOverhead+uint64(len(entry.Data)), ctx.Err()
		case errors.Is(err, raft.ErrLogNotFound): // it was deleted meanwhile
			err = nil
		}
	}
	if err != nil {
		return 0, fmt.Errorf("measure the log: %w", err)
	}
	return size, nil
}

// scrubLog erases the deleted entries from the log store's files, unless that may fill the disk.
func (p *Purger) scrubLog(ctx context.Context) error {
	store, scrubs := p.cfg.Store.(scrubber)
	if !scrubs {
		if p.CannotScrub() {
			p.cfg.Logger.Warn("the log store has no method Scrub, so its files may still hold the purged values: implement logstore.Scrubber, or forward it in the store's wrapper")
		}
		return nil
	}
	size, err := LogBytes(ctx, p.cfg.Store, 0, math.MaxUint64)
	if err != nil {
		return err
	}
	if err := p.cfg.CheckLogSpace(2 * size); err != nil { // pebble may write an entry twice before it frees the old copies
		return err
	}
	if err := store.Scrub(); err != nil {
		return fmt.Errorf("erase deleted log entries: %w", err)
	}
	return nil
}

// purgeLog deletes the entries up to index, and those up to cut except the last applied one: the log
// must keep an entry.
func (p *Purger) purgeLog(ctx context.Context, index, cut uint64) error {
	timeout := p.cfg.HeartbeatTimeout
	for began := time.Now(); ; {
		p.appendAfter(ctx, index)
		applied, term := p.raft.State().Index()
		upTo := max(index, min(cut, applied-1))
		if !p.raft.Leads() || time.Since(began) > followerGrace*timeout || !p.raft.FollowerLacks(upTo+1) {
			if dropped, err := p.raft.DropLog(upTo, applied, term); dropped || err != nil {
				return err
			}
		}
		if time.Since(began) > 10*followerGrace*timeout {
			return errors.New("no entry was committed after the purge: the node needs a leader")
		}
		if !tick.Sleep(ctx, timeout/20) {
			return ctx.Err()
		}
	}
}

// awaitLogReader gives an active reader of the log some time to get past index, so that a purge leaves
// no gap in an archive.
func (p *Purger) awaitLogReader(ctx context.Context, index uint64) {
	for began := time.Now(); time.Since(began) < readerGrace; {
		r := p.reader.Load()
		if r == nil || r.index > index || time.Since(r.at) > readerGrace || !tick.Sleep(ctx, readerGrace/100) {
			return
		}
	}
}
