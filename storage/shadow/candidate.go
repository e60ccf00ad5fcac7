package shadow

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
	"github.com/forkbikash/keyval/storage/stall"
)

// closeGrace bounds how long Close waits for the candidate.
const closeGrace = 2 * time.Second

// Shadow is a running candidate. It is safe for concurrent use.
type Shadow struct {
	o       Options
	latency latencies
	queue   chan item
	stop    chan struct{} // closed when the candidate is disabled, or the store closed
	stopped chan struct{} // closed when the candidate's goroutine has ended

	gone atomic.Bool // stop is closed; set with mu held

	mu          sync.Mutex // held briefly, never during a call to a store
	active      []*pending // primary writes in progress
	written     uint64
	waiting     int   // queued calls, plus the one in progress
	bytes       int64 // memory used by those calls
	off         string
	writes      uint64
	reads       uint64
	skipped     uint64
	differences uint64
	examples    []string
}

func newShadow(o Options) *Shadow {
	return &Shadow{
		o: o, queue: make(chan item, o.MaxCalls),
		stop: make(chan struct{}), stopped: make(chan struct{}),
	}
}

// ended reports whether the queue has stopped accepting calls.
func (s *Shadow) ended() bool { return s.gone.Load() }

// start starts the candidate from the current state of primary, which must not be in use
// yet.
func (s *Shadow) start(primary logstore.Store) {
	f := &follower{shadow: s, keys: make(map[string]bool)}
	oldest, err := primary.FirstIndex()
	if err == nil {
		f.newest, err = primary.LastIndex()
	}
	f.oldest = oldest
	if f.newest != 0 {
		f.floor = f.newest + 1
	}
	if err != nil {
		s.fail("the primary failed: " + err.Error())
	}
	go func() {
		defer close(s.stopped)
		f.run()
	}()
}

// run is the candidate's goroutine.
func (f *follower) run() {
	s := f.shadow
	if s.ended() {
		return
	}
	opened, err := f.open()
	if err != nil {
		s.fail("it does not open: " + err.Error())
		return
	}
	f.contiguous = optional.IsMonotonic(opened)
	// A candidate that hangs is disabled immediately, and closed if the call ever
	// returns.
	f.candidate, _ = stall.Wrap(opened, s.o.Timeout, func(error) {
		s.fail(fmt.Sprintf("it hangs: a call took more than %v", s.o.Timeout))
	})
	f.follow()
	// The candidate is already disabled or the store closed, so a failure is only logged.
	if err := catchPanic(opened.Close); err != nil {
		s.o.Logger.Warn("the shadow log store failed to close", "error", err)
	}
}

func (f *follower) open() (opened logstore.Store, err error) {
	o := f.shadow.o
	returned := make(chan struct{})
	defer close(returned)
	go func() {
		const steps = 8 // a pause of the process uses up only one
		for range steps {
			select {
			case <-time.After(o.Timeout / steps):
			case <-returned:
				return
			}
		}
		f.shadow.fail(fmt.Sprintf("it did not open within %v", o.Timeout))
	}()
	err = catchPanic(func() (err error) {
		opened, err = o.Open()
		return err
	})
	return opened, err
}

// follow replays calls until the candidate is disabled or the store closed.
func (f *follower) follow() {
	for {
		select {
		case <-f.shadow.stop:
			return
		case it := <-f.shadow.queue:
			if err := it.do(f); err != nil {
				f.shadow.fail(err.Error())
				return
			}
			f.shadow.took(it)
		}
	}
}

// call runs and times one call to the candidate.
func (f *follower) call(k kind, do func() error) error {
	began := time.Now()
	err := catchPanic(do)
	f.shadow.latency.add(k, ofCandidate, time.Since(began))
	return err
}

// catchPanic runs do and converts a panic into an error.
func catchPanic(do func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("it panicked: %v", p)
		}
	}()
	return do()
}

func (s *Shadow) took(it item) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if it.kind() != reads {
		s.writes++
	}
	if !s.ended() {
		s.waiting--
		s.bytes -= it.size()
	}
}

// Stop disables the candidate, and logs and reports the reason. Closing the store also
// stops the candidate; use Stop when the store hangs and cannot be closed.
func (s *Shadow) Stop(reason string) { s.fail(reason) }

// fail disables the candidate.
func (s *Shadow) fail(reason string) {
	s.mu.Lock()
	reason = s.disable(reason)
	s.mu.Unlock()
	s.logDisabled(reason)
}

// disable disables the candidate and returns reason, or "" if it was already disabled.
// The caller must hold mu, and logs the reason after releasing it.
func (s *Shadow) disable(reason string) string {
	if s.ended() {
		return ""
	}
	s.off = reason
	s.end()
	return reason
}

// end stops the queue and discards its contents.
func (s *Shadow) end() {
	s.gone.Store(true)
	close(s.stop)
	for len(s.queue) > 0 {
		select {
		case <-s.queue:
		default:
		}
	}
	s.waiting, s.bytes = 0, 0
}

func (s *Shadow) logDisabled(reason string) {
	if reason != "" {
		s.o.Logger.Warn("the shadow log store has been disabled", "reason", reason)
	}
}

func (s *Shadow) close() {
	s.mu.Lock()
	if !s.ended() {
		s.end()
	}
	s.mu.Unlock()
	late := time.NewTimer(closeGrace)
	defer late.Stop()
	select {
	case <-s.stopped:
	case <-late.C:
		s.o.Logger.Warn("the shadow log store failed to close")
	}
}

func (s *Shadow) countSkipped() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped++
}

// The first maxExamples differences are kept and logged. After that, only counts that are
// a power of ten are logged.
const maxExamples = 10

// compared counts a compared read and records the difference, if any.
func (s *Shadow) compared(what, difference string) {
	if n := s.countCompared(what, difference); n > 0 && (n <= maxExamples || isPowerOfTen(n)) {
		s.o.Logger.Error("the shadow log store differs", "what", what, "how", difference, "differences", n)
	}
}

func (s *Shadow) countCompared(what, difference string) (differences uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads++
	if difference == "" {
		return 0
	}
	s.differences++
	if len(s.examples) < maxExamples {
		s.examples = append(s.examples, what+": "+difference)
	}
	return s.differences
}

func isPowerOfTen(n uint64) bool {
	for n%10 == 0 {
		n /= 10
	}
	return n == 1
}
