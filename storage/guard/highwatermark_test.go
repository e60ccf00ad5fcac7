package guard

import (
	"bytes"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
)

// clockedFile is a file with slow syncs. It records when each ended and what it made durable.
type clockedFile struct {
	takes time.Duration
	held  time.Duration // delay before the first write takes effect
	err   error

	mu      sync.Mutex
	content []byte
	start   time.Time
	syncs   []time.Duration // since began
	durable uint64
}

func (f *clockedFile) WriteAt(b []byte, at int64) (int, error) {
	f.mu.Lock()
	held := f.held
	f.held = 0
	f.mu.Unlock()
	time.Sleep(held)
	f.mu.Lock()
	defer f.mu.Unlock()
	return copy(f.content[at:], b), nil
}

func (f *clockedFile) Sync() error {
	f.mu.Lock()
	content := bytes.Clone(f.content)
	f.mu.Unlock()
	time.Sleep(f.takes)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	found, err := decodeMark(content)
	f.durable = found.rec.high
	f.syncs = append(f.syncs, time.Since(f.start))
	return err
}

func (f *clockedFile) Close() error { return nil }

func (f *clockedFile) seen() (durable uint64, syncs []time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.durable, f.syncs
}

func inBubble(t *testing.T, f *clockedFile, strict bool, do func(*testing.T, *highWaterMark)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f.content, f.start = encodeMark(record{}), time.Now()
		w := newHighWaterMark(&mark{file: f}, record{}, strict, newFailStop(func(err error) { t.Errorf("reported: %v", err) }))
		w.start()
		defer w.stop()
		do(t, w)
	})
}

func raise(t *testing.T, w *highWaterMark, index uint64) {
	t.Helper()
	if err := w.raise(index, index, 1); err != nil {
		t.Fatalf("raise to %d: %v", index, err)
	}
}

func TestMarkIsWrittenAfterTheLastAppend(t *testing.T) {
	f := &clockedFile{}
	inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
		raise(t, w, 7)
		if _, syncs := f.seen(); len(syncs) != 0 {
			t.Errorf("got a sync in the path of the append")
		}
		time.Sleep(time.Second)
		if durable, syncs := f.seen(); durable != 7 || len(syncs) != 1 || syncs[0] != maxLag {
			t.Errorf("got a mark of %d after syncs at %v, want 7 after one at %v", durable, syncs, maxLag)
		}
		raise(t, w, 8)
		time.Sleep(time.Second)
		if durable, _ := f.seen(); durable != 8 {
			t.Errorf("got a mark of %d a second after 8 was acknowledged", durable)
		}
	})
}

// TestMarkIsNeverBehindTheWindow appends continuously, with various disks, and checks the mark before
// each acknowledgement.
func TestMarkIsNeverBehindTheWindow(t *testing.T) {
	for _, takes := range []time.Duration{0, time.Millisecond, 40 * time.Millisecond, 300 * time.Millisecond} {
		f := &clockedFile{takes: takes}
		inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
			acknowledged := []time.Time{time.Now()} // by index
			waited := false
			for index := uint64(1); index <= 3000; index++ {
				time.Sleep(time.Millisecond)
				start := time.Now()
				raise(t, w, index)
				waited = waited || time.Since(start) > 0
				durable, _ := f.seen()
				if durable+1 < index {
					if behind := start.Sub(acknowledged[durable+1]); behind >= window && time.Since(start) == 0 {
						t.Fatalf("syncs of %v: %d was acknowledged while the mark was at %d, %v behind", takes, index, durable, behind)
					}
				}
				acknowledged = append(acknowledged, time.Now())
			}
			if slow := takes > window; waited != slow {
				t.Errorf("syncs of %v: an append had to wait for one: %v, want %v", takes, waited, slow)
			}
			if _, syncs := f.seen(); takes == 0 && len(syncs) > 3000/int(maxLag/time.Millisecond)+1 {
				t.Errorf("got %d syncs in 3 s of unbroken appends, want one in %v", len(syncs), maxLag)
			}
		})
	}
}

// An append writes the mark itself if the background write has not even begun.
func TestMarkIsWrittenWhenItsTimerIsLate(t *testing.T) {
	f := &clockedFile{}
	inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
		raise(t, w, 1)
		w.due.Stop()
		time.Sleep(window)
		raise(t, w, 2)
		if durable, _ := f.seen(); durable != 2 {
			t.Errorf("got a mark of %d, want 2", durable)
		}
	})
}

// On a slow disk, an append that just misses a write of the mark waits for that one and the next.
func TestMarkLagsByTwoSlowSyncs(t *testing.T) {
	f := &clockedFile{takes: 300 * time.Millisecond}
	inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
		raise(t, w, 1)
		time.Sleep(maxLag + time.Millisecond)
		raise(t, w, 2)
		time.Sleep(2 * f.takes)
		if durable, _ := f.seen(); durable != 2 {
			t.Errorf("got a mark of %d two syncs after 2 was acknowledged", durable)
		}
	})
}

// Appends with pauses between them share a sync of the mark, too.
func TestSparseAppendsShareASync(t *testing.T) {
	f := &clockedFile{}
	inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
		for index := uint64(1); index <= 50; index++ {
			raise(t, w, index)
			time.Sleep(11 * time.Millisecond)
		}
		if durable, syncs := f.seen(); durable != 50 || len(syncs) != 10 {
			t.Errorf("got a mark of %d after %d syncs, want 50 after 10", durable, len(syncs))
		}
	})
}

func TestStrictMarkIsWrittenBeforeTheAcknowledgement(t *testing.T) {
	f := &clockedFile{takes: time.Millisecond}
	inBubble(t, f, true, func(t *testing.T, w *highWaterMark) {
		for index := uint64(1); index <= 10; index++ {
			raise(t, w, index)
			if durable, _ := f.seen(); durable != index {
				t.Errorf("got a mark of %d when %d was acknowledged", durable, index)
			}
		}
	})
}

// Lowering the mark waits for a write in progress, which would otherwise raise it again.
func TestLoweringWaitsForWriteInProgress(t *testing.T) {
	f := &clockedFile{held: 20 * time.Millisecond}
	inBubble(t, f, false, func(t *testing.T, w *highWaterMark) {
		raise(t, w, 9)
		time.Sleep(maxLag + time.Millisecond) // the write of 9 has begun
		if err := w.set(func(r *record) { r.high = 4 }); err != nil {
			t.Fatal(err)
		}
		if durable, _ := f.seen(); durable != 4 {
			t.Errorf("got a mark of %d when it had been lowered to 4", durable)
		}
		time.Sleep(time.Second)
		if durable, _ := f.seen(); durable != 4 {
			t.Errorf("got a mark of %d a second later, want 4", durable)
		}
	})
}

func TestMarkThatCannotBeWrittenIsReported(t *testing.T) {
	broken := errors.New("disk on fire")
	synctest.Test(t, func(t *testing.T) {
		f := &clockedFile{content: encodeMark(record{}), err: broken}
		var w *highWaterMark
		var reported error
		w = newHighWaterMark(&mark{file: f}, record{}, false, newFailStop(func(err error) {
			reported = err
			w.stop() // as a shutdown handler would; it must not hang
		}))
		w.start()
		raise(t, w, 1)
		synctest.Sleep(time.Second)
		if !errors.Is(reported, broken) {
			t.Errorf("got %v reported, want the error of the disk", reported)
		}
	})
}

// While a truncation of the head writes the mark, appends continue until the mark lags too far.
func TestAppendsDuringHeadTruncation(t *testing.T) {
	inBubble(t, &clockedFile{takes: 3 * window}, false, func(t *testing.T, w *highWaterMark) {
		l := &checkedLog{Store: memstore.New(), deleting: newDiskMutex(), mu: newDiskMutex(), highWater: w, trailer: plainTrailer}
		l.sums.Store(new(spans))
		waits := func(index uint64) bool {
			began := time.Now()
			if err := l.StoreLog(&raft.Log{Index: index, Term: 1}); err != nil {
				t.Error(err)
			}
			return time.Since(began) > 0
		}
		waits(1)
		waits(2)
		deleted := make(chan error)
		go func() { deleted <- l.DeleteRange(1, 1) }()
		if time.Sleep(window / 2); waits(3) {
			t.Error("an append waited for the truncation")
		}
		if time.Sleep(window / 2); !waits(4) {
			t.Error("an append was acknowledged while the mark lacked an entry from before the window")
		}
		if err := <-deleted; err != nil {
			t.Error(err)
		}
	})
}

// slowHead is a store that is slow to delete its first entry.
type slowHead struct{ logstore.Store }

func (s slowHead) DeleteRange(low, high uint64) error {
	if low == 1 {
		time.Sleep(time.Second)
	}
	return s.Store.DeleteRange(low, high)
}

// Truncations of the head and of the tail may meet, and so empty the log.
func TestBothEndsAreTruncatedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, disk := slowHead{memstore.New()}, newFakeDisk()
		s := mustOpen(t, inner, disk, On)
		must(t, s.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}}))
		head := make(chan error)
		go func() { head <- s.DeleteRange(1, 1) }()
		synctest.Wait()
		must(t, s.DeleteRange(2, 2), <-head, s.Close())
		must(t, mustOpen(t, inner, disk, On).Close())
	})
}
