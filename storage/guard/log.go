package guard

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// checkedLog is a store with checksummed entries and a high-water mark.
type checkedLog struct {
	logstore.Store
	dir    string
	logger *slog.Logger
	stop   *failStop

	trailer byte // the version for new entries

	// detached holds the checksums if the entries cannot; otherwise it is nil.
	detached *sumFile

	// sums includes an index only once any entry there without a checksum is gone, so a
	// reader loads it before the entry.
	sums atomic.Pointer[spans]

	deleting  diskMutex      // held during a deletion, so that the next sees what is left; acquired before mu
	mu        diskMutex      // serializes writes to the tail of the log
	last      uint64         // last index; maintained only with a mark
	highWater *highWaterMark // nil if the guard is off or the store is read-only

	closing sync.Once
	closed  error
}

// GetLog reads the entry at index. A damaged entry triggers the fail-stop, because Raft
// would panic on it or mistake it for a gap. So does a failed read, which a leader would
// repeat forever while its follower falls behind.
func (l *checkedLog) GetLog(index uint64, log *raft.Log) error {
	err := l.read(index, log)
	if damaged := (*damageError)(nil); errors.As(err, &damaged) {
		if l.highWater != nil && !l.stop.failed() {
			// Record the index, or the next open might not read this entry.
			err = errors.Join(err, l.highWater.set(func(r *record) { r.damaged = index }))
		}
		l.stop.fail(err)
	} else if err != nil && !errors.Is(err, raft.ErrLogNotFound) && !l.lacks(index) {
		// The entry may be intact, so this is not ErrDamaged, and the store may be opened again.
		err = fmt.Errorf("log entry %d in %s cannot be read: %w: check the disk before you start the node again", index, l.dir, err)
		l.stop.fail(err)
	}
	return err
}

// lacks reports whether index is known to be outside the log. A store may fail in any way to read an
// entry that is being deleted.
func (l *checkedLog) lacks(index uint64) bool {
	first, last, err := bounds(l.Store)
	return err == nil && (index < first || index > last)
}

// remedy tells the operator how to recover from a log that lost data.
const remedy = "run keyval rejoin DIR to join again as a new member; if no other member is left, save what is readable with keyval log backup, or restore a backup into a new cluster"

// damageError reports an entry that differs from what was stored.
type damageError struct {
	index  uint64
	dir    string
	reason error
}

func (e *damageError) Error() string {
	return fmt.Sprintf("log entry %d in %s is damaged: %v: %s", e.index, e.dir, e.reason, remedy)
}

func (e *damageError) Unwrap() error { return e.reason }

func (l *checkedLog) read(index uint64, log *raft.Log) error {
	if l.detached != nil {
		return l.readDetached(index, log)
	}
	due := l.sums.Load().has(index)
	if err := l.Store.GetLog(index, log); err != nil {
		return err
	}
	if err := l.check(due, index, log); err != nil {
		*log = raft.Log{}
		return &damageError{index, l.dir, err}
	}
	return nil
}

// check verifies and strips an entry's checksum. An entry that needs none may still have
// one from an earlier guarded period; it is stripped only if it is valid.
func (l *checkedLog) check(due bool, index uint64, log *raft.Log) error {
	if err := unseal(log); err != nil && due {
		if errors.Is(err, errNoTrailer) {
			err = fmt.Errorf("%w: either the checksum was lost or the log was written without its guard", err)
		}
		return err
	}
	if due && log.Index != index {
		return fmt.Errorf("it has index %d", log.Index)
	}
	return nil
}

func (l *checkedLog) StoreLog(log *raft.Log) error {
	return l.append([]*raft.Log{log}, func(logs []*raft.Log) error { return l.Store.StoreLog(logs[0]) })
}

func (l *checkedLog) StoreLogs(logs []*raft.Log) error {
	return l.append(logs, l.Store.StoreLogs)
}

func (l *checkedLog) append(logs []*raft.Log, store func([]*raft.Log) error) error {
	if len(logs) == 0 || l.highWater == nil {
		return store(logs)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	lowest, newest := logs[0].Index, logs[0]
	for _, e := range logs {
		lowest = min(lowest, e.Index)
		if e.Index >= newest.Index {
			newest = e
		}
	}
	if err := l.allowGaps(logs); err != nil {
		return err
	}
	if lowest <= l.last {
		// Raft truncates before it replaces entries. A caller that overwrites them
		// directly may crash between writing the entry and the mark, so the mark must not
		// keep the old entry's term.
		if err := l.change(func(r *record) { r.highTerm = 0 }); err != nil {
			return err
		}
	}
	var err error
	if l.detached != nil {
		err = l.detached.append(logs, store)
	} else {
		err = explainVerifier(store(seal(logs, l.trailer)))
	}
	if err != nil {
		return err
	}
	l.last = max(l.last, newest.Index)
	return l.highWater.raise(lowest, newest.Index, newest.Term)
}

// allowGaps records in the mark which indexes logs will skip, as happens after a snapshot
// is installed. It must run before logs are stored.
func (l *checkedLog) allowGaps(logs []*raft.Log) error {
	sums, last := *l.sums.Load(), l.last
	if last != 0 && logs[0].Index <= last {
		// Raft only appends. A caller that inserts entries before the first index may
		// leave a gap, so forget what is known about the existing entries.
		first, err := l.Store.FirstIndex()
		if err != nil {
			return err
		}
		if logs[0].Index < first {
			sums = spans{}.opened(last + 1)
		}
	}
	for _, e := range logs {
		if last != 0 && e.Index > last+1 {
			sums = sums.below(last + 1).opened(e.Index)
		}
		last = max(last, e.Index)
	}
	if sums.same(*l.sums.Load()) {
		return nil
	}
	return l.change(func(r *record) { r.sums = sums })
}

// change updates the record durably and publishes its spans to readers.
func (l *checkedLog) change(change func(*record)) error {
	return l.highWater.set(func(r *record) {
		change(r)
		sums := r.sums
		l.sums.Store(&sums)
	})
}

// DeleteRange first updates the mark to expect only the entries that will remain, and
// then deletes the rest.
func (l *checkedLog) DeleteRange(low, high uint64) error {
	if l.highWater == nil || low > high {
		return l.Store.DeleteRange(low, high)
	}
	l.deleting.Lock()
	defer l.deleting.Unlock()
	if done, err := l.prepareDelete(low, high); done || err != nil {
		return err
	}
	return l.Store.DeleteRange(low, high)
}

// prepareDelete prepares the mark for removing the entries from low to high. If they are the tail of
// the log, it also removes them.
func (l *checkedLog) prepareDelete(low, high uint64) (done bool, err error) {
	l.mu.Lock()
	unlock := sync.OnceFunc(l.mu.Unlock)
	defer unlock()
	first, last, err := bounds(l.Store)
	switch {
	case err != nil, low > last, high < first:
		return false, err
	case high >= last:
		return true, l.truncateTail(low, high, first)
	case low > first:
		sums := append(l.sums.Load().below(low), l.sums.Load().above(high)...)
		return false, l.change(func(r *record) { r.sums = sums })
	}
	unlock() // Raft truncates the head in the background, and appends need not wait for that
	return false, l.change(func(r *record) { r.low = max(r.low, high+1) })
}

// truncateTail removes the entries from low on. The mark stays accurate throughout: it is
// lowered first, and requires checksums at those indexes only after the entries without
// one are gone.
func (l *checkedLog) truncateTail(low, high, first uint64) error {
	end, term, err := l.endBelow(low, first)
	if err != nil {
		return err
	}
	then := l.sums.Load().below(low).opened(low)
	err = l.change(func(r *record) {
		r.high, r.highTerm = end, term
		if low <= first { // nothing is left, and the log may restart at a lower index
			r.low, then = 0, spans{{0, openEnded}}
		}
	})
	if err != nil {
		return err
	}
	if err := l.Store.DeleteRange(low, high); err != nil {
		return err
	}
	if l.last, err = l.Store.LastIndex(); err != nil {
		return err
	}
	if end == l.last && then.same(*l.sums.Load()) {
		return nil
	}
	if _, term, err = l.endBelow(l.last+1, first); err != nil {
		return err
	}
	return l.change(func(r *record) { r.high, r.highTerm, r.sums = l.last, term, then })
}

// endBelow returns the index and term at which the log will end once it is truncated at
// low. It returns 0 if there is a gap, where finding the end would need a search.
func (l *checkedLog) endBelow(low, first uint64) (index, term uint64, err error) {
	if low <= first {
		return 0, 0, nil
	}
	var end raft.Log
	err = l.Store.GetLog(low-1, &end)
	if errors.Is(err, raft.ErrLogNotFound) {
		return 0, 0, nil
	}
	return low - 1, end.Term, err
}

// Close closes the store and records a clean shutdown, unless a failed write has left the
// state of the disk unknown.
func (l *checkedLog) Close() error {
	l.closing.Do(func() {
		l.deleting.Lock()
		defer l.deleting.Unlock()
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.highWater != nil {
			l.highWater.stop()
		}
		l.closed = l.Store.Close()
		if l.highWater == nil {
			return
		}
		if l.closed == nil && !l.stop.failed() {
			l.closed = l.highWater.set(func(r *record) { r.clean = true })
		}
		l.closed = errors.Join(l.closed, l.highWater.mark.close())
	})
	return l.closed
}
