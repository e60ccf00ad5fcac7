package guard

import (
	"sync"
	"time"
)

const (
	// window bounds how far the mark may lag: no entry is acknowledged while the mark
	// lacks one that was acknowledged longer ago than this.
	window = 100 * time.Millisecond

	// maxLag is how long after an append the mark is written. That one write covers all appends in
	// between. The rest of the window is left for the disk.
	maxLag = window / 2
)

// highWaterMark tracks the highest acknowledged index of a log. Except in strict mode,
// raising it does no I/O on the append path. Every other change to the record is durable
// before it returns.
type highWaterMark struct {
	strict bool

	// failStop freezes the record after a failure, because a write that overlapped it may be lost.
	failStop *failStop

	writing diskMutex // serializes writes to the file; acquired before mu
	mark    *mark

	mu      sync.Mutex
	rec     record    // what the file should contain
	pending time.Time // time of the oldest acknowledgement not covered by a write; zero if none
	writes  time.Time // value of pending for the write in progress; zero if none

	due  *time.Timer // fires maxLag after pending
	quit chan struct{}
	done chan struct{}
}

func newHighWaterMark(m *mark, rec record, strict bool, stop *failStop) *highWaterMark {
	due := time.NewTimer(maxLag)
	due.Stop()
	return &highWaterMark{
		strict: strict, failStop: stop, mark: m, rec: rec,
		writing: newDiskMutex(),
		due:     due, quit: make(chan struct{}), done: make(chan struct{}),
	}
}

// start keeps the file up to date in the background until stop.
func (w *highWaterMark) start() {
	go func() {
		err := w.run()
		close(w.done) // before fail, which may close the store and so wait for done
		if err != nil {
			w.failStop.fail(err)
		}
	}()
}

func (w *highWaterMark) stop() {
	close(w.quit)
	<-w.done
}

// raise records that the entries from first to last are about to be acknowledged. term is
// the term of the last one.
func (w *highWaterMark) raise(first, last, term uint64) error {
	if err := w.failStop.checkNotFailed("raise the mark"); err != nil {
		return err
	}
	w.mu.Lock()
	if last <= w.rec.high {
		w.mu.Unlock()
		return nil
	}
	if w.strict {
		w.mu.Unlock()
		return w.set(func(r *record) { r.extend(first, last, term) })
	}
	now := time.Now()
	overdue := tooOld(w.writes, now) || tooOld(w.pending, now)
	w.rec.extend(first, last, term)
	if w.pending.IsZero() {
		w.pending = now
		w.due.Reset(maxLag)
	}
	w.mu.Unlock()
	if overdue {
		return w.flush()
	}
	return nil
}

func tooOld(since, now time.Time) bool { return !since.IsZero() && now.Sub(since) >= window }

// record returns the current record, which may not have reached the file yet.
func (w *highWaterMark) record() record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rec
}

// set changes the record and writes it durably before returning.
func (w *highWaterMark) set(change func(*record)) error {
	if err := w.failStop.checkNotFailed("change the mark"); err != nil {
		return err
	}
	w.writing.Lock()
	defer w.writing.Unlock()
	w.mu.Lock()
	change(&w.rec)
	rec := w.rec
	w.writes, w.pending = w.pending, time.Time{}
	w.mu.Unlock()
	return w.write(rec)
}

// flush brings the file up to date, waiting for any write in progress.
func (w *highWaterMark) flush() error {
	w.writing.Lock()
	defer w.writing.Unlock()
	w.mu.Lock()
	rec, behind := w.rec, !w.pending.IsZero()
	w.writes, w.pending = w.pending, time.Time{}
	w.mu.Unlock()
	if !behind {
		return w.mark.broken
	}
	return w.write(rec)
}

// write writes rec to the file. The caller holds writing, and has set writes.
func (w *highWaterMark) write(rec record) error {
	err := w.mark.write(rec)
	w.mu.Lock()
	w.writes = time.Time{}
	w.mu.Unlock()
	return err
}

func (w *highWaterMark) run() error {
	for {
		select {
		case <-w.quit:
			return nil
		case <-w.due.C:
		}
		if err := w.flush(); err != nil {
			return err
		}
	}
}
