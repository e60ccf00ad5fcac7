package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	"github.com/tidwall/wal"

	"github.com/forkbikash/keyval/logstore"
)

// tidwallStore is a minimal log store on tidwall/wal. It exists only to evaluate that library, and so
// leaves all files and syncs to it.
//
// The library numbers its records consecutively from 1, while Raft's log may restart at any index.
// Each record therefore begins with its entry's index.
type tidwallStore struct {
	mu sync.Mutex // also for reads, which change the library's cache without a lock

	log         *wal.Log
	first, last uint64 // Raft's indexes; 0 if the log is empty
	next        uint64 // the number of the next record

	valueLog *wal.Log // its last record has all values
	values   map[string][]byte
}

// openTidwall opens tidwall/wal with its defaults, except that the log may become empty, as Raft needs.
func openTidwall(dir string, _ logstore.Options) (_ logstore.Store, err error) {
	options := *wal.DefaultOptions
	options.AllowEmpty = true
	s := &tidwallStore{values: make(map[string][]byte)}
	if s.log, err = wal.Open(dir, &options); err != nil {
		return nil, err
	}
	if s.valueLog, err = wal.Open(filepath.Join(dir, "values"), &options); err != nil {
		return nil, errors.Join(err, s.log.Close())
	}
	if err := errors.Join(s.loadBounds(), s.loadValues()); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *tidwallStore) loadBounds() error {
	first, errFirst := s.log.FirstIndex()
	last, errLast := s.log.LastIndex()
	s.next = last + 1
	if err := errors.Join(errFirst, errLast); err != nil || first > last {
		return err
	}
	var l raft.Log
	if err := s.read(last, &l); err != nil {
		return err
	}
	s.first, s.last = l.Index-(last-first), l.Index
	return nil
}

func (s *tidwallStore) loadValues() error {
	last, err := s.valueLog.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	record, err := s.valueLog.Read(last)
	if err != nil {
		return err
	}
	return json.Unmarshal(record, &s.values)
}

func (s *tidwallStore) read(number uint64, l *raft.Log) error {
	record, err := s.log.Read(number)
	if err != nil {
		return err
	}
	if len(record) < 8 {
		return errors.New("truncated entry")
	}
	return decodeEntry(binary.BigEndian.Uint64(record), record[8:], l)
}

// number returns the number of the record that has an entry of the log.
func (s *tidwallStore) number(index uint64) uint64 { return s.next - 1 - (s.last - index) }

func (s *tidwallStore) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := errors.Join(s.log.Close(), s.valueLog.Close()); !errors.Is(err, wal.ErrClosed) {
		return err
	}
	return nil
}

func (*tidwallStore) IsMonotonic() bool { return true }

func (s *tidwallStore) FirstIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.log.FirstIndex() // it fails if the log is closed or corrupt
	return s.first, err
}

func (s *tidwallStore) LastIndex() (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.log.LastIndex() // as above
	return s.last, err
}

func (s *tidwallStore) GetLog(index uint64, l *raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == 0 || index < s.first || index > s.last {
		return raft.ErrLogNotFound
	}
	return s.read(s.number(index), l)
}

func (s *tidwallStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *tidwallStore) StoreLogs(logs []*raft.Log) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var batch wal.Batch
	last := s.last
	for i, l := range logs {
		if last != 0 && l.Index != last+1 {
			return fmt.Errorf("entry %d cannot follow %d", l.Index, last)
		}
		last = l.Index
		batch.Write(s.next+uint64(i), append(binary.BigEndian.AppendUint64(nil, l.Index), encodeEntry(l)...))
	}
	if err := s.log.WriteBatch(&batch); err != nil || len(logs) == 0 {
		return err
	}
	if s.last == 0 {
		s.first = logs[0].Index
	}
	s.last, s.next = last, s.next+uint64(len(logs))
	return nil
}

func (s *tidwallStore) DeleteRange(low, high uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	low, high = max(low, s.first), min(high, s.last)
	switch {
	case s.last == 0 || low > high:
	case low == s.first:
		if err := s.log.TruncateFront(s.number(high) + 1); err != nil {
			return err
		}
		if s.first = high + 1; high == s.last {
			s.first, s.last = 0, 0
		}
	case high == s.last:
		next := s.number(low)
		if err := s.log.TruncateBack(next - 1); err != nil {
			return err
		}
		s.last, s.next = low-1, next
	default:
		return fmt.Errorf("deleting entries %d to %d would leave a gap", low, high)
	}
	return nil
}

func (s *tidwallStore) Set(key, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	values := maps.Clone(s.values)
	values[fmt.Sprintf("%x", key)] = bytes.Clone(value)
	record, _ := json.Marshal(values) // never fails
	last, err := s.valueLog.LastIndex()
	if err != nil {
		return err
	}
	if err := s.valueLog.Write(last+1, record); err != nil {
		return err
	}
	s.values = values
	return nil
}

func (s *tidwallStore) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

func (s *tidwallStore) Get(key []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	value, ok := s.values[fmt.Sprintf("%x", key)]
	if !ok {
		return nil, errNoValue
	}
	return bytes.Clone(value), nil
}

func (s *tidwallStore) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}
