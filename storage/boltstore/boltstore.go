package boltstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/boltfile"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
	"github.com/forkbikash/keyval/storage/internal/inventory"
	"github.com/forkbikash/keyval/storage/internal/lifecycle"
	"github.com/forkbikash/keyval/storage/internal/settings"
	"github.com/forkbikash/keyval/storage/internal/stable"
)

var (
	_ logstore.Opener      = Open
	_ logstore.Store       = (*Store)(nil)
	_ logstore.FileChecker = (*Store)(nil)
)

// Store is a log store in one bbolt file. Its log may have gaps.
type Store struct {
	gate lifecycle.Gate
	lock *dirlock.Lock
	db   *raftboltdb.BoltStore

	writer   boltfile.Writer
	deleting sync.Mutex // held across the steps of a deletion

	dir     string
	options *bbolt.Options
	files   *inventory.Files
}

// FirstIndex returns the lowest index, or 0 if the log is empty.
func (s *Store) FirstIndex() (uint64, error) {
	if err := s.gate.Enter(); err != nil {
		return 0, err
	}
	defer s.gate.Leave()
	return s.db.FirstIndex()
}

// LastIndex returns the highest index, or 0 if the log is empty.
func (s *Store) LastIndex() (uint64, error) {
	if err := s.gate.Enter(); err != nil {
		return 0, err
	}
	defer s.gate.Leave()
	return s.db.LastIndex()
}

// GetLog reads the entry at index into log.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	if err := s.gate.Enter(); err != nil {
		return err
	}
	defer s.gate.Leave()
	// Decode into a fresh entry: the decoder reuses existing slices, and those of *log
	// may still be in use.
	var fresh raft.Log
	if err := s.db.GetLog(index, &fresh); err != nil {
		return err
	}
	*log = fresh
	return nil
}

// StoreLog stores one entry.
func (s *Store) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// StoreLogs stores entries in one transaction, replacing any with the same index.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.writer.Do(func() error { return s.db.StoreLogs(logs) })
}

// deleteStep is how many entries one transaction deletes from the head of the log. Appends wait for
// a transaction, and a busy node deletes hundreds of thousands of entries after a snapshot.
const deleteStep = 4096

// DeleteRange removes the entries from low to high, inclusive. It removes the head of the log in steps,
// oldest first, so a crash may leave the rest of the range, but no hole.
func (s *Store) DeleteRange(low, high uint64) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	if low > high {
		return nil
	}
	s.deleting.Lock()
	defer s.deleting.Unlock()
	for {
		first, firstErr := s.db.FirstIndex()
		last, lastErr := s.db.LastIndex()
		if err := errors.Join(firstErr, lastErr); err != nil {
			return err
		}
		isHead := low <= first && first <= high && high < last
		if !isHead || high-first < deleteStep {
			return s.writer.Do(func() error { return s.db.DeleteRange(low, high) })
		}
		if err := s.writer.Do(func() error { return s.db.DeleteRange(first, first+deleteStep-1) }); err != nil {
			return err
		}
		runtime.Gosched() // or this goroutine would get the writer's lock again before a waiting append
	}
}

// Set stores a value.
func (s *Store) Set(key, value []byte) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.writer.Do(func() error { return s.db.Set(key, value) })
}

// Get returns the value of key. An empty value is returned as a non-nil slice.
func (s *Store) Get(key []byte) ([]byte, error) {
	if err := s.gate.Enter(); err != nil {
		return nil, err
	}
	defer s.gate.Leave()
	value, err := s.db.Get(key)
	if err == nil && value == nil {
		value = []byte{}
	}
	return value, err
}

// SetUint64 stores a number, as eight bytes under the key that Set would use.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.writer.Do(func() error { return s.db.SetUint64(key, value) })
}

// GetUint64 returns a number.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	return stable.Uint64(binary.BigEndian, key, value)
}

// CheckFiles implements [logstore.FileChecker].
func (s *Store) CheckFiles() error { return s.files.Check() }

// Close closes the file and releases the directory.
func (s *Store) Close() error {
	return s.gate.Close(func() error {
		return errors.Join(s.db.Close(), s.lock.Release())
	})
}

const (
	fileName  = "raft.db"
	draftName = "raft.db.new"
)

// Open opens the store in dir.
func Open(dir string, o logstore.Options) (logstore.Store, error) {
	bolt, err := boltOptions(o)
	if err != nil {
		return nil, err
	}
	acquire := dirlock.Acquire
	if o.ReadOnly {
		acquire = dirlock.AcquireShared
	}
	lock, err := acquire(dir)
	if err != nil {
		return nil, err
	}
	db, err := openFile(dir, bolt)
	if errors.Is(err, bolterrors.ErrTimeout) { // held by a program that does not use our lock file
		return nil, errors.Join(dirlock.InUse(dir), lock.Release())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open bolt log store in %s: %w", dir, err), lock.Release())
	}
	s := &Store{gate: lifecycle.Gate{ReadOnly: o.ReadOnly}, lock: lock, db: db, dir: dir, options: bolt, files: new(inventory.Files)}
	if err := s.files.Scan(dir, func(name string) bool { return name == fileName }); err != nil {
		return nil, errors.Join(fmt.Errorf("open bolt log store in %s: %w", dir, err), s.Close())
	}
	return s, nil
}

func boltOptions(o logstore.Options) (*bbolt.Options, error) {
	bolt := &bbolt.Options{
		// How long bbolt waits for its file lock. Zero would wait forever.
		Timeout:        time.Millisecond,
		ReadOnly:       o.ReadOnly,
		FreelistType:   bbolt.FreelistMapType,
		NoFreelistSync: true,
	}
	err := settings.Parse("bolt", o.Arg,
		settings.Setting{Key: "freelist", Form: "map|array", Set: func(value string) error {
			switch value {
			case "map":
				bolt.FreelistType = bbolt.FreelistMapType
			case "array":
				bolt.FreelistType = bbolt.FreelistArrayType
			default:
				return errors.New("is neither map nor array")
			}
			return nil
		}},
		settings.Bool("nofreelistsync", &bolt.NoFreelistSync),
	)
	return bolt, err
}

func openFile(dir string, bolt *bbolt.Options) (*raftboltdb.BoltStore, error) {
	path := filepath.Join(dir, fileName)
	_, err := os.Stat(path)
	switch {
	case err == nil:
		err = boltfile.Check(path, "logs", "conf") // raft-boltdb panics without them
		if err == nil && !bolt.ReadOnly {
			err = dirlock.SyncDir(dir) // the last process may have stopped just after renaming the file
		}
	case errors.Is(err, fs.ErrNotExist) && !bolt.ReadOnly:
		err = create(dir, bolt)
	}
	if err != nil {
		return nil, err
	}
	return raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: bolt})
}

// create builds an empty store under a temporary name and renames it. bbolt initializes a
// new file in place and does not sync the directory, so a crash could leave an unreadable
// file, or no file even though entries were acknowledged.
func create(dir string, bolt *bbolt.Options) error {
	draft := filepath.Join(dir, draftName)
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	db, err := raftboltdb.New(raftboltdb.Options{Path: draft, BoltOptions: bolt})
	if err != nil {
		return err
	}
	if err := db.Close(); err != nil {
		return err
	}
	return dirlock.Publish(dir, draftName, fileName)
}
