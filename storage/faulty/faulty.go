package faulty

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Op is a set of store operations.
type Op uint

// The operations. StoreLog counts as StoreLogs with one entry.
const (
	FirstIndex Op = 1 << iota
	LastIndex
	GetLog
	StoreLogs
	DeleteRange
	Get
	GetUint64
	Set
	SetUint64
	Close
)

// Sets of operations, for use in Fault.On.
const (
	Reads  = FirstIndex | LastIndex | GetLog | Get | GetUint64
	Writes = StoreLogs | DeleteRange | Set | SetUint64
)

// All is the value of Fault.Lands for a write that completes in full before it fails.
const All = -1

// Fault describes a failure and when it occurs. Its effects apply in the order of the
// fields.
type Fault struct {
	On    Op  // the operations it applies to
	After int // number of matching calls to let through first
	Times int // number of calls to fail after that; 0 for all

	// Delay delays the call.
	Delay time.Duration

	// Hang blocks the call until the channel is closed. The call then proceeds, as on a
	// disk that recovers: a late write still lands.
	Hang <-chan struct{}

	// Panic, if not nil, is the value the call panics with.
	Panic any

	// Err is the error the call returns. Reads and Close then do nothing else; writes
	// store as much as Lands specifies.
	Err error

	// Lands is how many entries of a batch are stored before Err is returned; All
	// for the whole batch. Other writes are done in full unless it is 0.
	Lands int

	// Alter changes the entry that GetLog returned; it is the caller's copy.
	Alter func(*raft.Log)
}

// Script is a list of faults. The zero value injects none. It is safe for concurrent use
// and may be shared by several stores, whose calls it counts together.
type Script struct {
	mu     sync.Mutex
	faults []*rule
	calls  map[Op]int
}

// rule is a fault, and how many calls it has seen.
type rule struct {
	Fault
	seen int
}

// Inject adds f, which counts calls from now on. If several faults match a call, the one
// injected first applies.
func (s *Script) Inject(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = append(s.faults, &rule{Fault: f})
}

// Clear removes all faults. Calls that are already blocked stay blocked.
func (s *Script) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults = nil
}

// Calls returns the number of calls to ops that have started.
func (s *Script) Calls(ops Op) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for op, calls := range s.calls {
		if op&ops != 0 {
			n += calls
		}
	}
	return n
}

// begin counts a call to op and applies any delay, hang or panic. It returns the fault so
// that the caller can apply the rest.
func (s *Script) begin(op Op) Fault {
	f := s.next(op)
	if f.Delay > 0 {
		time.Sleep(f.Delay)
	}
	if f.Hang != nil {
		<-f.Hang
	}
	if f.Panic != nil {
		panic(f.Panic)
	}
	return f
}

func (s *Script) next(op Op) Fault {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls == nil {
		s.calls = make(map[Op]int)
	}
	s.calls[op]++
	var found Fault
	for _, r := range s.faults {
		if r.On&op == 0 {
			continue
		}
		r.seen++
		due := r.seen > r.After && (r.Times == 0 || r.seen <= r.After+r.Times)
		if due && found.On == 0 {
			found = r.Fault
		}
	}
	return found
}

var _ logstore.Store = (*store)(nil)

// Wrap applies script to s. The returned store implements the same optional
// hashicorp/raft interfaces as s, and owns s: closing it closes s, unless script injects
// a fault into Close.
func Wrap(s logstore.Store, script *Script) logstore.Store {
	return optional.Forward(&store{inner: s, script: script}, s)
}

type store struct {
	inner  logstore.Store
	script *Script
}

func (s *store) FirstIndex() (uint64, error) {
	return read(s, FirstIndex, s.inner.FirstIndex)
}

func (s *store) LastIndex() (uint64, error) {
	return read(s, LastIndex, s.inner.LastIndex)
}

func (s *store) Get(key []byte) ([]byte, error) {
	return read(s, Get, func() ([]byte, error) { return s.inner.Get(key) })
}

func (s *store) GetUint64(key []byte) (uint64, error) {
	return read(s, GetUint64, func() (uint64, error) { return s.inner.GetUint64(key) })
}

func read[V any](s *store, op Op, do func() (V, error)) (V, error) {
	if f := s.script.begin(op); f.Err != nil {
		var none V
		return none, f.Err
	}
	return do()
}

func (s *store) GetLog(index uint64, log *raft.Log) error {
	f := s.script.begin(GetLog)
	if f.Err != nil {
		return f.Err
	}
	err := s.inner.GetLog(index, log)
	if err == nil && f.Alter != nil {
		f.Alter(log)
	}
	return err
}

func (s *store) StoreLog(log *raft.Log) error {
	f := s.script.begin(StoreLogs)
	return f.write(func() error { return s.inner.StoreLog(log) })
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	f := s.script.begin(StoreLogs)
	if f.Err != nil && f.Lands >= 0 {
		logs = logs[:min(f.Lands, len(logs))]
	}
	return f.write(func() error { return s.inner.StoreLogs(logs) })
}

func (s *store) DeleteRange(low, high uint64) error {
	f := s.script.begin(DeleteRange)
	return f.write(func() error { return s.inner.DeleteRange(low, high) })
}

func (s *store) Set(key, value []byte) error {
	f := s.script.begin(Set)
	return f.write(func() error { return s.inner.Set(key, value) })
}

func (s *store) SetUint64(key []byte, value uint64) error {
	f := s.script.begin(SetUint64)
	return f.write(func() error { return s.inner.SetUint64(key, value) })
}

// write performs the write if the fault lets it land, and returns the error the caller
// should see.
func (f *Fault) write(do func() error) error {
	if f.Err == nil {
		return do()
	}
	if f.Lands == 0 {
		return f.Err
	}
	return errors.Join(f.Err, do())
}

func (s *store) Close() error {
	if f := s.script.begin(Close); f.Err != nil {
		return f.Err
	}
	return s.inner.Close()
}
