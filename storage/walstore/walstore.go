package walstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
	"github.com/forkbikash/keyval/storage/internal/inventory"
	"github.com/forkbikash/keyval/storage/internal/lifecycle"
	"github.com/forkbikash/keyval/storage/internal/stable"
)

var (
	_ logstore.Opener        = Open
	_ logstore.Store         = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
)

// maxEntry is the largest combined size of Data and Extensions. It is enforced here
// because raft-wal accepts frames larger than it can read back. The rest of an entry
// takes less than 128 bytes.
const maxEntry = segment.MaxEntrySize - 128

// Store is a log store in segment files. Its log is contiguous.
type Store struct {
	gate lifecycle.Gate
	lock *dirlock.Lock
	wal  *wal.WAL

	// After a failed deletion, raft-wal would append to a segment that may no longer be listed.
	writing   sync.Mutex // held during appends and deletions
	deleteErr error

	vfs         *deferringFS
	files       *inventory.Files
	dir         string
	segmentSize int
	logger      hclog.Logger
}

// IsMonotonic tells Raft that the log must not have gaps.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the lowest index, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	if err := s.gate.Enter(); err != nil {
		return 0, err
	}
	defer s.gate.Leave()
	return s.wal.FirstIndex()
}

// LastIndex returns the highest index, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	if err := s.gate.Enter(); err != nil {
		return 0, err
	}
	defer s.gate.Leave()
	return s.wal.LastIndex()
}

// GetLog reads the entry at index into log.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	if err := s.gate.Enter(); err != nil {
		return err
	}
	defer s.gate.Leave()
	// raft-wal reference-counts its segment list, but loads the list before taking the
	// reference. A segment truncated in between is closed under the reader, which then
	// retries with the current list. Each further failure requires another truncation.
	var err error
	for range maxReadAttempts {
		if err = s.read(index, log); !errors.Is(err, os.ErrClosed) {
			break
		}
	}
	return err
}

// maxReadAttempts bounds the attempts to read an entry while segments are being truncated.
const maxReadAttempts = 10

func (s *Store) read(index uint64, log *raft.Log) error {
	// Until it is reopened, raft-wal keeps serving entries that were truncated from the
	// head of the active segment.
	first, err := s.wal.FirstIndex()
	if err != nil {
		return err
	}
	if index < first {
		return raft.ErrLogNotFound
	}
	return s.wal.GetLog(index, log)
}

// StoreLog stores one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs appends entries. The first must follow the last stored entry, unless the log
// is empty; otherwise it returns an error and stores nothing.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	for _, l := range logs {
		if size := len(l.Data) + len(l.Extensions); size > maxEntry {
			return fmt.Errorf("log entry %d has %d bytes, over this store's limit of %d", l.Index, size, maxEntry)
		}
	}
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.deleteErr != nil {
		return s.deleteErr
	}
	return s.wal.StoreLogs(logs)
}

// DeleteRange removes the entries from low to high, inclusive. The range must be a prefix
// or a suffix of the log. If the disk fails, the log takes no changes until it is opened again.
func (s *Store) DeleteRange(low, high uint64) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	unlisted, err := s.truncate(low, high)
	for _, name := range unlisted {
		if err := s.vfs.Delete(s.dir, name); err != nil { // the next open tries again
			s.logger.Error("failed to delete old segment", "file", name, "err", err)
		}
	}
	return err
}

// truncate deletes entries, and returns the segments whose files remain to be removed.
func (s *Store) truncate(low, high uint64) (unlisted []string, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	first, firstErr := s.wal.FirstIndex()
	last, lastErr := s.wal.LastIndex()
	if err := errors.Join(s.deleteErr, firstErr, lastErr); err != nil || low > high || low > last {
		return nil, err
	}
	// raft-wal adds one to the upper end, which must not overflow.
	unlisted, err = s.vfs.collect(func() error { return s.wal.DeleteRange(low, min(high, last)) })
	if valid := low <= first || high >= last; err != nil && valid {
		s.deleteErr = fmt.Errorf("the log must be opened again after a failed deletion: %w", err)
	}
	return unlisted, err
}

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.wal.Set(key, value)
}

// Get returns the value of key. An empty value is returned as a non-nil slice.
func (s *Store) Get(key []byte) ([]byte, error) {
	if err := s.gate.Enter(); err != nil {
		return nil, err
	}
	defer s.gate.Leave()
	value, err := s.wal.Get(key)
	if err == nil && value == nil {
		return nil, stable.ErrNotFound
	}
	return value, err
}

// SetUint64 stores a number, as eight bytes under the key that Set would use.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.wal.SetUint64(key, value)
}

// GetUint64 returns a number.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return stable.Uint64(binary.LittleEndian, key, value) // as raft-wal writes it
}

// Close closes the files and releases the directory.
func (s *Store) Close() error {
	return s.gate.Close(func() error {
		return errors.Join(s.wal.Close(), s.lock.Release())
	})
}
