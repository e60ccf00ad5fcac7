package shadow

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

var _ logstore.Store = (*store)(nil)

// Options configure [Wrap]. Open is required; other fields have defaults.
type Options struct {
	// Open opens the candidate, which must be empty. It is called once, from the
	// candidate's goroutine.
	Open func() (logstore.Store, error)

	// MaxCalls and MaxBytes bound the candidate's queue; default 8192 calls and 64 MiB.
	MaxCalls int
	MaxBytes int64

	// Timeout is the timeout for each call to the candidate, including Open; default
	// 30 s.
	Timeout time.Duration

	// Logger receives differences and the reason the candidate was disabled. Nil discards
	// them.
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	if o.MaxCalls == 0 {
		o.MaxCalls = 8192
	}
	if o.MaxBytes == 0 {
		o.MaxBytes = 64 << 20
	}
	o.Timeout = cmp.Or(o.Timeout, 30*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Wrap mirrors primary to a candidate. The returned store behaves like primary,
// implements the same optional hashicorp/raft interfaces, and owns both stores: its Close
// closes primary and then waits up to two seconds for the candidate. The Shadow reports
// the candidate's results.
func Wrap(primary logstore.Store, o Options) (logstore.Store, *Shadow) {
	sh := newShadow(o.withDefaults())
	sh.start(primary)
	return optional.Forward(&store{primary: primary, shadow: sh}, primary), sh
}

type store struct {
	primary logstore.Store
	shadow  *Shadow
	closing sync.Once
	err     error
}

func (s *store) StoreLog(log *raft.Log) error {
	w := s.shadow.writing(access{low: log.Index, high: log.Index})
	err := s.primary.StoreLog(log)
	w.done(err, func() item { return copyEntries([]*raft.Log{log}) })
	return err
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	w := s.shadow.writing(span(logs))
	err := s.primary.StoreLogs(logs)
	w.done(err, func() item { return copyEntries(logs) })
	return err
}

func (s *store) DeleteRange(low, high uint64) error {
	w := s.shadow.writing(access{low: low, high: high})
	err := s.primary.DeleteRange(low, high)
	w.done(err, func() item { return deleted{low, high} })
	return err
}

func (s *store) Set(key, value []byte) error {
	w := s.shadow.writing(access{stable: true})
	err := s.primary.Set(key, value)
	w.done(err, func() item { return wrote[string]{key: string(key), value: string(value)} })
	return err
}

func (s *store) SetUint64(key []byte, value uint64) error {
	w := s.shadow.writing(access{stable: true})
	err := s.primary.SetUint64(key, value)
	w.done(err, func() item { return wrote[uint64]{key: string(key), value: value} })
	return err
}

func (s *store) FirstIndex() (uint64, error) {
	r := s.shadow.reading(access{high: everything})
	first, err := s.primary.FirstIndex()
	r.done(err, func() item { return sawBound{first: true, index: first} })
	return first, err
}

func (s *store) LastIndex() (uint64, error) {
	r := s.shadow.reading(access{high: everything})
	last, err := s.primary.LastIndex()
	r.done(err, func() item { return sawBound{index: last} })
	return last, err
}

func (s *store) GetLog(index uint64, log *raft.Log) error {
	r := s.shadow.reading(access{low: index, high: index})
	err := s.primary.GetLog(index, log)
	r.done(err, func() item {
		if err != nil {
			return sawEntry{index: index, missing: true}
		}
		return sawEntry{index: index, entry: digestOf(log)}
	})
	return err
}

func (s *store) Get(key []byte) ([]byte, error) {
	r := s.shadow.reading(access{stable: true})
	value, err := s.primary.Get(key)
	r.done(err, func() item { return saw[string]{key: string(key), value: string(value), missing: err != nil} })
	return value, err
}

func (s *store) GetUint64(key []byte) (uint64, error) {
	r := s.shadow.reading(access{stable: true})
	value, err := s.primary.GetUint64(key)
	r.done(err, func() item { return saw[uint64]{key: string(key), value: value, missing: err != nil} })
	return value, err
}

func (s *store) Close() error {
	s.closing.Do(func() {
		s.err = s.primary.Close()
		s.shadow.close()
	})
	return s.err
}

// Report describes the candidate's results so far.
type Report struct {
	// Off is the reason the candidate was disabled, or empty while it is running.
	Off string

	Writes      uint64 // writes replayed
	Reads       uint64 // reads compared
	Skipped     uint64 // reads that could not be compared
	Differences uint64
	Examples    []string // the first few differences
	Waiting     int      // calls in the queue

	Appends, Truncations, Votes, ReadTimes Pair
}

// Pair compares the latency of the primary and the candidate for one kind of call. The
// candidate's excludes time spent in the queue.
type Pair struct{ Primary, Candidate Latency }

// Report returns the candidate's results so far.
func (s *Shadow) Report() Report {
	s.mu.Lock()
	defer s.mu.Unlock()
	pair := func(k kind) Pair {
		return Pair{s.latency.of(k, ofPrimary), s.latency.of(k, ofCandidate)}
	}
	return Report{
		Off:    s.off,
		Writes: s.writes, Reads: s.reads, Skipped: s.skipped,
		Differences: s.differences, Examples: slices.Clone(s.examples),
		Waiting: s.waiting,
		Appends: pair(appends), Truncations: pair(truncations), Votes: pair(votes), ReadTimes: pair(reads),
	}
}
