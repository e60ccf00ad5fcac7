package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// reclaimPause is the pause after each compaction, so that many truncations in a row
	// cost no more than a few.
	reclaimPause = 10 * time.Second

	// minReclaimBytes is the minimum number of table bytes worth compacting.
	minReclaimBytes = 1 << 20
)

// reclaimer frees the disk space of truncated entries in the background. pebble would
// keep them until enough new data is written, which can take a long time after Raft
// truncates the log.
type reclaimer struct {
	store *Store
	wake  chan struct{}
	stop  context.CancelFunc
	done  chan struct{}
}

func startReclaimer(s *Store) *reclaimer {
	ctx, stop := context.WithCancel(context.Background())
	r := &reclaimer{store: s, wake: make(chan struct{}, 1), stop: stop, done: make(chan struct{})}
	r.notify() // a crash may have interrupted the last compaction
	go func() {
		defer close(r.done)
		r.run(ctx)
	}()
	return r
}

// notify wakes the reclaimer to check for reclaimable space.
func (r *reclaimer) notify() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// close stops the reclaimer and waits until it no longer uses the tree.
func (r *reclaimer) close() {
	r.stop()
	<-r.done
}

func (r *reclaimer) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		worked := false
		for _, dead := range []func(bounds) keyRange{bounds.before, bounds.after} {
			// The log grows during a compaction, so each needs the current bounds.
			did, err := reclaim(ctx, r.store.db, dead(r.store.loadBounds()))
			if err != nil && !errors.Is(err, context.Canceled) {
				r.store.logger.Errorf("reclaim the space of truncated entries: %v", err)
			}
			worked = worked || did
		}
		if !worked {
			continue
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(reclaimPause):
		}
	}
}

// keyRange is the half-open range [from, to).
type keyRange struct{ from, to []byte }

// before and after return the key ranges outside the log's bounds. All entries come after an empty log.
func (b bounds) before() keyRange { return keyRange{[]byte{logPrefix}, logKey(b.first)} }
func (b bounds) after() keyRange  { return keyRange{afterLogKey(b.last), []byte{logPrefix + 1}} }

// tableEnd tells pebble where a table that begins at start must end, so that deleted entries, the
// log and the votes never share one. A table with a truncation's tombstone and the newest entries
// would span the whole log, and compacting it would rewrite every entry.
func (o *opener) tableEnd(start []byte) (pebble.SpanPolicy, []byte, error) {
	for _, end := range [][]byte{logKey(o.first.Load()), {logPrefix + 1}} {
		if bytes.Compare(start, end) < 0 {
			return pebble.SpanPolicy{}, end, nil
		}
	}
	return pebble.SpanPolicy{}, nil, nil
}

// reclaim compacts dead if it holds enough data, and reports whether it did.
func reclaim(ctx context.Context, db *pebble.DB, dead keyRange) (bool, error) {
	held, err := db.EstimateDiskUsage(dead.from, dead.to)
	if err != nil || held < minReclaimBytes {
		return false, err
	}
	return true, db.Compact(ctx, dead.from, dead.to, false)
}
