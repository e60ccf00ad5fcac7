package logstoretest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// A shelf is the correct store from which the faulty ones are derived. It keeps each store's data in
// memory by directory, as a disk would.
type shelf struct {
	mu    sync.Mutex
	disks map[string]*disk
}

type disk struct {
	*memory
	dir   string
	held  bool
	opens int

	copied bool // while it was open

	mu    sync.Mutex
	notes map[string]uint64 // state of a faulty store
	bytes map[string][]byte
}

func newShelf() *shelf { return &shelf{disks: make(map[string]*disk)} }

func (d *disk) note(name string) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.notes[name]
}

func (d *disk) setNote(name string, n uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notes[name] = n
}

// count increments a note and returns it.
func (d *disk) count(name string) uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notes[name]++
	return d.notes[name]
}

// ends returns the first and the last index. The disk is never closed, so there are no errors.
func (d *disk) ends() (first, last uint64) {
	first, _ = d.FirstIndex()
	last, _ = d.LastIndex()
	return first, last
}

var errHeld = errors.New("somebody has the store open")

func (sh *shelf) open(dir string, o logstore.Options) (logstore.Store, error) {
	if o.Arg != "" {
		return nil, &logstore.ArgError{Reason: fmt.Sprintf("%q: there are no settings", o.Arg)}
	}
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	d := sh.disks[dir]
	if d == nil {
		var err error
		if d, err = sh.find(dir, o.ReadOnly); err != nil {
			return nil, err
		}
		sh.disks[dir] = d
	}
	if d.held {
		return nil, errHeld
	}
	d.held = true
	d.opens++
	return &session{shelf: sh, disk: d, readOnly: o.ReadOnly}, nil
}

// origin is the only file of a shelf's store, and names the store's disk. In another directory, it
// yields a copy of that disk, as copied files would.
const origin = "origin"

func (sh *shelf) find(dir string, readOnly bool) (*disk, error) {
	d := &disk{memory: newMemory(), dir: dir, notes: make(map[string]uint64), bytes: make(map[string][]byte)}
	from, err := os.ReadFile(filepath.Join(dir, origin))
	if was := sh.disks[string(from)]; err == nil && was != nil {
		d.copied, d.memory = true, was.copy()
		return d, nil
	}
	if readOnly {
		return nil, errors.New("there is no store to read")
	}
	return d, os.WriteFile(filepath.Join(dir, origin), []byte(dir), 0o600)
}

// A session is an open disk.
type session struct {
	shelf *shelf
	*disk
	readOnly bool

	gate   sync.RWMutex // held by readers and writers
	closed bool
}

func (s *session) Close() error {
	s.gate.Lock()
	defer s.gate.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	s.shelf.mu.Lock()
	defer s.shelf.mu.Unlock()
	s.held = false
	return nil
}

func (s *session) read(do func() error) error {
	s.gate.RLock()
	defer s.gate.RUnlock()
	if s.closed {
		return errors.New("the store is closed")
	}
	return do()
}

func (s *session) write(do func() error) error {
	if s.readOnly {
		return errors.New("the store is open for reading")
	}
	return s.read(do)
}

func (s *session) FirstIndex() (i uint64, err error) {
	err = s.read(func() error { i, err = s.disk.FirstIndex(); return err })
	return i, err
}

func (s *session) LastIndex() (i uint64, err error) {
	err = s.read(func() error { i, err = s.disk.LastIndex(); return err })
	return i, err
}

func (s *session) GetLog(i uint64, l *raft.Log) error {
	return s.read(func() error { return s.disk.GetLog(i, l) })
}

func (s *session) Get(key []byte) (value []byte, err error) {
	err = s.read(func() error { value, err = s.disk.Get(key); return err })
	return value, err
}

func (s *session) GetUint64(key []byte) (value uint64, err error) {
	err = s.read(func() error { value, err = s.disk.GetUint64(key); return err })
	return value, err
}

func (s *session) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *session) StoreLogs(l []*raft.Log) error {
	return s.write(func() error { return s.disk.StoreLogs(l) })
}

func (s *session) DeleteRange(low, high uint64) error {
	return s.write(func() error { return s.disk.DeleteRange(low, high) })
}

func (s *session) Set(key, value []byte) error {
	return s.write(func() error { return s.disk.Set(key, value) })
}

func (s *session) SetUint64(key []byte, value uint64) error {
	return s.write(func() error { return s.disk.SetUint64(key, value) })
}

// contiguous is a session that is monotonic.
type contiguous struct{ *session }

func (contiguous) IsMonotonic() bool { return true }

func (s contiguous) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s contiguous) StoreLogs(logs []*raft.Log) error {
	_, last := s.ends()
	for _, l := range logs {
		if last != 0 && l.Index != last+1 {
			return fmt.Errorf("%d does not follow %d", l.Index, last)
		}
		last = l.Index
	}
	return s.session.StoreLogs(logs)
}

// tracker is a session that tracks commits.
type tracker struct {
	*session
	staged *uint64
}

func (s tracker) StageCommitIndex(index uint64) error {
	*s.staged = index
	return nil
}

func (s tracker) GetCommitIndex() (uint64, error) {
	_, last := s.ends()
	return min(s.note("commit"), last), nil
}

func (s tracker) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s tracker) StoreLogs(logs []*raft.Log) error {
	s.setNote("commit", *s.staged)
	return s.session.StoreLogs(logs)
}
