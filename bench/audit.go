package bench

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// auditedLog lies between a node and its log store. It knows which entries the store must have,
// because Raft reads most of them from a cache and would not miss them. It also times the
// truncations, and turns a panic in a write into a failure of the cluster.
type auditedLog struct {
	logstore.Store
	dir  string
	fail func(error)

	deleting sync.Mutex // held during a deletion and its check

	mu            sync.Mutex
	first, last   uint64    // both 0 if the log is empty
	snapshotBegan time.Time // of the first snapshot since the last truncation, if any
	truncations   []truncation
}

// A truncation is a snapshot, and the deletion of old entries that follows it.
type truncation struct{ snapshotBegan, began, ended time.Time }

// recovered returns the error of f, or its panic as an error.
func recovered(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f()
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l *auditedLog) IsMonotonic() bool {
	store, ok := l.Store.(raft.MonotonicLogStore)
	return ok && store.IsMonotonic()
}

func (l *auditedLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l *auditedLog) StoreLogs(logs []*raft.Log) error {
	if err := recovered(func() error { return l.Store.StoreLogs(logs) }); err != nil {
		l.fail(err)
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range logs {
		if l.last = e.Index; l.first == 0 {
			l.first = e.Index
		}
	}
	return nil
}

func (l *auditedLog) DeleteRange(low, high uint64) error {
	l.deleting.Lock()
	defer l.deleting.Unlock()
	began := time.Now()
	err := recovered(func() error {
		if err := l.Store.DeleteRange(low, high); err != nil {
			return err
		}
		l.noteDeleted(low, high, began)
		return l.checkEnds()
	})
	if err != nil {
		err = fmt.Errorf("delete log entries %d to %d: %w", low, high, err)
		l.fail(err)
	}
	return err
}

func (l *auditedLog) noteDeleted(low, high uint64, began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case high < l.last:
		l.first = max(l.first, high+1)
		l.truncations = append(l.truncations, truncation{l.snapshotBegan, began, time.Now()})
		l.snapshotBegan = time.Time{}
	case low > l.first:
		l.last = min(l.last, low-1)
	default:
		l.first, l.last = 0, 0
	}
}

func (l *auditedLog) bounds() (first, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first, l.last
}

// truncationsSince returns the truncations whose snapshot began after t.
func (l *auditedLog) truncationsSince(t time.Time) []truncation {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.truncations), func(c truncation) bool { return c.snapshotBegan.Before(t) })
}

// checkEnds checks the first and the last entry. Appends may be in progress.
func (l *auditedLog) checkEnds() error {
	first, last := l.bounds()
	if first == 0 {
		return nil
	}
	if got, err := l.FirstIndex(); err != nil {
		return err
	} else if got != first {
		return fmt.Errorf("the log begins at entry %d, want %d", got, first)
	}
	if err := l.checkEntry(first); err != nil {
		return err
	}
	return l.checkEntry(last)
}

// checkEntry reads an entry, whose checksum the guard verifies.
func (l *auditedLog) checkEntry(index uint64) error {
	if err := l.GetLog(index, new(raft.Log)); err != nil {
		return fmt.Errorf("read log entry %d: %w", index, err)
	}
	return nil
}

// checkAll checks every entry, and the term. The node must have stopped.
func (l *auditedLog) checkAll() error {
	first, last := l.bounds()
	if got, err := l.LastIndex(); err != nil {
		return err
	} else if got != last {
		return fmt.Errorf("the log ends at entry %d, want %d", got, last)
	}
	for index := first + 1; index < last; index++ {
		if err := l.checkEntry(index); err != nil {
			return err
		}
	}
	if term, err := l.GetUint64([]byte("CurrentTerm")); err != nil {
		return fmt.Errorf("read the current term: %w", err)
	} else if term == 0 {
		return errors.New("the current term is lost")
	}
	return l.checkEnds()
}

// checkStopped checks the log of a node that has stopped. It also deletes the last entry, as a new
// leader may, since a cluster that keeps its leader truncates only the head.
func (l *auditedLog) checkStopped() error {
	if err := l.checkAll(); err != nil {
		return err
	}
	_, last := l.bounds()
	if err := l.DeleteRange(last, last); err != nil {
		return err
	}
	return l.checkAll()
}

// checkReopened opens the closed store again, and checks every entry.
func (l *auditedLog) checkReopened(open logstore.Opener) (err error) {
	if l.Store, err = openStore(open, l.dir, true, l.fail); err != nil {
		return err
	}
	return errors.Join(l.checkAll(), l.Close())
}

// timedSnapshots tells a log when a snapshot begins.
type timedSnapshots struct {
	raft.SnapshotStore
	log *auditedLog
}

func (s timedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	s.log.mu.Lock()
	if s.log.snapshotBegan.IsZero() {
		s.log.snapshotBegan = time.Now()
	}
	s.log.mu.Unlock()
	return s.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
}
