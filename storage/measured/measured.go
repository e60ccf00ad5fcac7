// Package measured reports the latency of log store calls.
package measured

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/storage"
	"github.com/forkbikash/keyval/storage/internal/optional"
)

// Call is a kind of call.
type Call string

// The kinds of call. Only Append is on the critical path of every write.
const (
	Append   Call = "append"
	Read     Call = "read"
	Truncate Call = "truncate"
	Save     Call = "save" // a term, a vote or any other key
)

// Calls lists all kinds.
var Calls = []Call{Append, Read, Truncate, Save}

// Wrap calls observe after each call to s that waits for the disk. The returned store
// implements the same optional hashicorp/raft interfaces as s, and owns s: closing it
// closes s.
func Wrap(s storage.Store, observe func(c Call, took time.Duration, err error)) storage.Store {
	return optional.Forward(&store{Store: s, observe: observe}, s)
}

type store struct {
	storage.Store
	observe func(c Call, took time.Duration, err error)
}

func (s *store) timed(c Call, call func() error) error {
	began := time.Now()
	err := call()
	s.observe(c, time.Since(began), err)
	return err
}

func (s *store) StoreLog(l *raft.Log) error {
	return s.timed(Append, func() error { return s.Store.StoreLog(l) })
}

func (s *store) StoreLogs(logs []*raft.Log) error {
	return s.timed(Append, func() error { return s.Store.StoreLogs(logs) })
}

func (s *store) GetLog(index uint64, l *raft.Log) error {
	began := time.Now()
	err := s.Store.GetLog(index, l)
	took := time.Since(began)
	if err == raft.ErrLogNotFound { //nolint:errorlint // not a failure; stores return it unwrapped
		s.observe(Read, took, nil)
		return err
	}
	s.observe(Read, took, err)
	return err
}

func (s *store) DeleteRange(low, high uint64) error {
	return s.timed(Truncate, func() error { return s.Store.DeleteRange(low, high) })
}

func (s *store) Set(key, value []byte) error {
	return s.timed(Save, func() error { return s.Store.Set(key, value) })
}

func (s *store) SetUint64(key []byte, value uint64) error {
	return s.timed(Save, func() error { return s.Store.SetUint64(key, value) })
}
