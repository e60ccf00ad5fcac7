package walstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/storage/internal/boltfile"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
)

var _ types.MetaStore = (*metaStore)(nil)

const metaDraft = metadb.FileName + ".new"

// metaStore stores raft-wal's segment list and Raft's votes in the same file and format
// as raft-wal's metadb. It replaces metadb, which has no read-only mode, waits forever
// for its lock, and treats setting a key to nil as deleting it.
type metaStore struct {
	readOnly bool
	vfs      types.VFS // holds the segment files
	db       *bbolt.DB
	writer   boltfile.Writer

	seal   bool                // Load seals the newest segment
	sealed []types.SegmentInfo // the sealed segments after that
}

var (
	metaBucket   = []byte(metadb.MetaBucket)
	stableBucket = []byte(metadb.StableBucket)
	stateKey     = []byte(metadb.MetaKey)
)

// Load opens the file, creating it if necessary, and reads the segment list. It repairs a
// half-sealed segment.
func (m *metaStore) Load(dir string) (types.PersistentState, error) {
	var state types.PersistentState
	path := filepath.Join(dir, metadb.FileName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && !m.readOnly {
		if err := createMeta(dir); err != nil {
			return state, fmt.Errorf("create %s: %w", metadb.FileName, err)
		}
	} else if err := boltfile.Check(path, metadb.MetaBucket, metadb.StableBucket); err != nil {
		return state, fmt.Errorf("open %s: %w", metadb.FileName, err)
	}
	db, err := openBolt(path, m.readOnly)
	if err != nil {
		return state, fmt.Errorf("open %s: %w", metadb.FileName, err)
	}
	m.db = db
	err = db.View(func(tx *bbolt.Tx) error {
		raw := tx.Bucket(metaBucket).Get(stateKey)
		if raw == nil {
			return nil
		}
		if err := json.Unmarshal(raw, &state); err != nil {
			return fmt.Errorf("%w: list of segments: %w", types.ErrCorrupt, err)
		}
		return nil
	})
	if err != nil || m.readOnly {
		return state, err
	}
	if err := rewriteTail(m.vfs, dir, state); err != nil {
		return state, err
	}
	settled, err := repairSeal(m.vfs, dir, state)
	if err == nil && m.seal {
		settled, err = sealTail(m.vfs, dir, settled)
		m.sealed = settled.Segments[:max(len(settled.Segments)-1, 0)]
	}
	if err != nil {
		return settled, err
	}
	// If the last commit failed to sync, the list came from the page cache, and no later sync writes it.
	// An empty transaction does. It needs no new page, whereas another could overwrite the list on disk.
	if err := db.Update(func(*bbolt.Tx) error { return nil }); err != nil || len(settled.Segments) == len(state.Segments) {
		return settled, err
	}
	return settled, m.CommitState(settled)
}

func openBolt(path string, readOnly bool) (*bbolt.DB, error) {
	// Zero would wait for the lock forever.
	return bbolt.Open(path, 0o600, &bbolt.Options{Timeout: time.Millisecond, ReadOnly: readOnly, NoFreelistSync: true})
}

// createMeta builds the file under a temporary name and renames it, because an
// interrupted bbolt initialization leaves an unreadable file.
func createMeta(dir string) error {
	draft := filepath.Join(dir, metaDraft)
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	db, err := openBolt(draft, false)
	if err != nil {
		return err
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		_, metaErr := tx.CreateBucket(metaBucket)
		_, stableErr := tx.CreateBucket(stableBucket)
		return errors.Join(metaErr, stableErr)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	return dirlock.Publish(dir, metaDraft, metadb.FileName)
}

// CommitState replaces the list of segments, durably.
func (m *metaStore) CommitState(state types.PersistentState) error {
	if m.readOnly {
		// Called only during open, to list the segment that was created in memory.
		return nil
	}
	raw, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return m.put(metaBucket, stateKey, raw)
}

func (m *metaStore) put(bucket, key, value []byte) error {
	return m.writer.Do(func() error {
		return m.db.Update(func(tx *bbolt.Tx) error { return tx.Bucket(bucket).Put(key, value) })
	})
}

// GetStable returns a copy of the value, nil if there is none.
func (m *metaStore) GetStable(key []byte) (value []byte, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		if v := tx.Bucket(stableBucket).Get(key); v != nil {
			value = append([]byte{}, v...)
		}
		return nil
	})
	return value, err
}

// SetStable stores the value, durably.
func (m *metaStore) SetStable(key, value []byte) error { return m.put(stableBucket, key, value) }

// Close closes the file, if it was opened.
func (m *metaStore) Close() error {
	if m.db == nil {
		return nil
	}
	return m.db.Close()
}
