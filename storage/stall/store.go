package stall

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Call is a kind of call whose latency is reported to [Options.Observe].
type Call string

// The kinds of call. Only Append is on the critical path of every write.
const (
	Append   Call = "append"
	Read     Call = "read"
	Truncate Call = "truncate"
	Save     Call = "save" // a term, a vote or any other key
)

// Calls returns all kinds of call.
func Calls() []Call { return []Call{Append, Read, Truncate, Save} }

// Options configure [WrapWith].
type Options struct {
	// Timeout is the time limit for each call, rounded up to a millisecond if it is
	// shorter. Zero means no limit.
	Timeout time.Duration

	// SlowAfter is how long a call may run before [Detector.Err] reports it. Zero, or more
	// than half of Timeout, means half of Timeout.
	SlowAfter time.Duration

	// Stopping, once it is closed, shortens Timeout to twice SlowAfter, so that a process
	// that is told to stop does not wait long for its disk. It may be nil.
	Stopping <-chan struct{}

	// OnFail, if not nil, is called once, from another goroutine, when a call exceeds
	// Timeout.
	OnFail func(error)

	// Observe, if not nil, is called after each call that waits for the disk, with its
	// latency and the store's error. A missing entry is not reported as an error.
	Observe func(c Call, took time.Duration, err error)
}

// WrapWith times the calls to s, to detect a hang, to report latencies, or both. The
// Detector is nil if there is no timeout. See the package documentation for details.
//
// The returned store implements the same optional hashicorp/raft interfaces as s, and
// owns s: closing it closes s. If a call has hung, Close instead returns that error
// immediately and leaves s open, because closing it would wait for the call.
func WrapWith(s logstore.Store, o Options) (logstore.Store, *Detector) {
	w := &store{inner: s, observe: o.Observe}
	if o.Timeout > 0 {
		w.detector = newDetector(o)
	}
	if inner, scrubs := s.(logstore.Scrubber); scrubs && w.detector != nil {
		return optional.ForwardWith(w, s, scrubber{inner, w.detector}), w.detector
	}
	return optional.Forward(w, s), w.detector
}

// scrubber tells the detector that calls may be waiting for Scrub.
type scrubber struct {
	inner    logstore.Scrubber
	detector *Detector
}

func (s scrubber) Scrub() error {
	s.detector.addScrubs(1)
	defer s.detector.addScrubs(-1)
	return s.inner.Scrub()
}

// Wrap is [WrapWith] for detecting hangs only. The timeout is at least a millisecond, and
// onFail may be nil.
func Wrap(s logstore.Store, timeout time.Duration, onFail func(error)) (logstore.Store, *Detector) {
	return WrapWith(s, Options{Timeout: max(timeout, time.Millisecond), OnFail: onFail})
}

var _ logstore.Store = (*store)(nil)

type store struct {
	inner    logstore.Store
	detector *Detector // nil without a timeout
	observe  func(c Call, took time.Duration, err error)
}

// observed runs a call under the detector and reports its latency.
func (s *store) observed(c Call, method string, run func() error) error {
	if s.observe == nil {
		return s.detector.Do(method, run)
	}
	return s.detector.Do(method, func() error {
		began := time.Now()
		err := run()
		failure := err
		if c == Read && err == raft.ErrLogNotFound { //nolint:errorlint // stores return it unwrapped
			failure = nil
		}
		s.observe(c, time.Since(began), failure)
		return err
	})
}

// timed runs a call that returns a value under the detector.
func timed[V any](d *Detector, method string, run func() (V, error)) (v V, err error) {
	err = d.Do(method, func() (err error) {
		v, err = run()
		return err
	})
	return v, err
}

func (s *store) FirstIndex() (uint64, error) {
	return timed(s.detector, "FirstIndex", s.inner.FirstIndex)
}

func (s *store) LastIndex() (uint64, error) {
	return timed(s.detector, "LastIndex", s.inner.LastIndex)
}

func (s *store) Get(key []byte) ([]byte, error) {
	return timed(s.detector, "Get", func() ([]byte, error) { return s.inner.Get(key) })
}

func (s *store) GetUint64(key []byte) (uint64, error) {
	return timed(s.detector, "GetUint64", func() (uint64, error) { return s.inner.GetUint64(key) })
}

func (s *store) GetLog(index uint64, log *raft.Log) error {
	return s.observed(Read, "GetLog", func() error { return s.inner.GetLog(index, log) })
}

func (s *store) StoreLog(log *raft.Log) error {
	return s.observed(Append, "StoreLog", func() error { return s.inner.StoreLog(log) })
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	return s.observed(Append, "StoreLogs", func() error { return s.inner.StoreLogs(logs) })
}

func (s *store) DeleteRange(low, high uint64) error {
	return s.observed(Truncate, "DeleteRange", func() error { return s.inner.DeleteRange(low, high) })
}

func (s *store) Set(key, value []byte) error {
	return s.observed(Save, "Set", func() error { return s.inner.Set(key, value) })
}

func (s *store) SetUint64(key []byte, value uint64) error {
	return s.observed(Save, "SetUint64", func() error { return s.inner.SetUint64(key, value) })
}

func (s *store) Close() error {
	if err := s.detector.stop(); err != nil {
		return err
	}
	return s.inner.Close()
}
