package walstore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/logstore"
)

// After a failed sync, a page stays readable although the disk lacks it. Entries that are stored after
// the log is reopened must not depend on such a list of segments.
func TestAppendAfterUnsyncedSegmentList(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, metadb.FileName)
	use := func(do func(*Store) error) {
		t.Helper()
		s, err := openOn(walfs.New(), dir, logstore.Options{}, minSegment)
		if err == nil {
			err = errors.Join(do(s.(*Store)), s.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func() []byte {
		t.Helper()
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	var synced []byte
	use(func(s *Store) error {
		err := s.StoreLog(&raft.Log{Index: 1})
		synced = read()
		return errors.Join(err, s.Scrub()) // lists a new segment
	})
	cached := read()
	use(func(s *Store) error { return s.StoreLog(&raft.Log{Index: 2}) })

	// Lose what Scrub wrote to bbolt's two meta pages, unless the page was written again.
	disk, size := read(), os.Getpagesize()
	for _, at := range []int{0, size} {
		if page := disk[at:][:size]; bytes.Equal(page, cached[at:][:size]) {
			copy(page, synced[at:])
		}
	}
	if err := os.WriteFile(path, disk, 0o600); err != nil {
		t.Fatal(err)
	}
	use(func(s *Store) error { return s.GetLog(2, new(raft.Log)) })
}

func TestAppendAfterFailedDelete(t *testing.T) {
	t.Run("all", func(t *testing.T) { testAppendAfterFailedDelete(t, 1) })
	t.Run("tail", func(t *testing.T) { testAppendAfterFailedDelete(t, 3) })
}

func testAppendAfterFailedDelete(t *testing.T, from uint64) {
	disk := &fullFS{VFS: walfs.New()}
	s, err := openOn(disk, t.TempDir(), logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // it has failed
	if err := s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}, {Index: 3}}); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(2, 2); err == nil {
		t.Fatal("deleted the middle of the log")
	}
	if err := s.StoreLog(&raft.Log{Index: 4}); err != nil {
		t.Fatalf("append after an invalid range: %v", err)
	}
	disk.full = true
	if err := s.DeleteRange(from, 4); !errors.Is(err, errFull) {
		t.Fatalf("DeleteRange: got %v, want %v", err, errFull)
	}
	disk.full = false
	if err := s.StoreLog(&raft.Log{Index: 5}); !errors.Is(err, errFull) {
		t.Errorf("append to a segment that is no longer listed: got %v, want %v", err, errFull)
	}
}

// writeCountingFS counts the bytes that are written to existing files.
type writeCountingFS struct {
	types.VFS
	written int
}

func (c *writeCountingFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := c.VFS.OpenWriter(dir, name)
	return writeCountingFile{f, &c.written}, err
}

type writeCountingFile struct {
	types.WritableFile
	written *int
}

func (c writeCountingFile) WriteAt(b []byte, off int64) (int, error) {
	*c.written += len(b)
	return c.WritableFile.WriteAt(b, off)
}

// The zeros of an earlier Scrub may have failed to sync, so a retry writes them again.
func TestScrubRewritesZeros(t *testing.T) {
	disk, secret := &writeCountingFS{VFS: walfs.New()}, bytes.Repeat([]byte("x"), 20_000)
	s, err := openOn(disk, t.TempDir(), logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	logs := []*raft.Log{{Index: 1, Data: secret}, {Index: 2}, {Index: 3, Data: secret}}
	err = errors.Join(s.StoreLogs(logs), s.DeleteRange(1, 1), s.DeleteRange(3, 3), s.(*Store).Scrub())
	disk.written = 0
	if err := errors.Join(err, s.(*Store).Scrub(), s.GetLog(2, new(raft.Log)), s.Close()); err != nil {
		t.Fatal(err)
	}
	// Both segments are unused but for one small entry. Their ends may have held a torn write.
	if want := 2*minSegment - 1024; disk.written < want {
		t.Errorf("the second Scrub wrote %d bytes, want at least %d", disk.written, want)
	}
}

func TestMetadataTakesNoWriteAfterFailure(t *testing.T) {
	m := &metaStore{vfs: walfs.New()}
	if _, err := m.Load(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	defer m.Close() //nolint:errcheck // it has failed
	failure := m.writer.Do(func() error { return errors.New("the sync failed") })
	for _, err := range []error{m.CommitState(types.PersistentState{}), m.SetStable([]byte("key"), nil)} {
		if !errors.Is(err, failure) {
			t.Errorf("got %v, want %v", err, failure)
		}
	}
}

// The last commit may be only in the page cache. It must reach the disk before another takes free pages.
func TestEmptyTransactionComesBeforeSealing(t *testing.T) {
	dir := t.TempDir()
	reopened(t, dir, func(s logstore.Store) error { return s.StoreLog(smallEntry(1)) })
	load := func(m *metaStore) (transaction int, err error) {
		defer m.Close() //nolint:errcheck // it may have failed
		_, err = m.Load(dir)
		_ = m.db.View(func(tx *bbolt.Tx) error { transaction = tx.ID(); return nil })
		return transaction, err
	}
	before, err := load(&metaStore{vfs: walfs.New(), readOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	m := &metaStore{vfs: walfs.New(), seal: true}
	refusal := m.writer.Do(func() error { return errors.New("no commit of the list") })
	if after, err := load(m); !errors.Is(err, refusal) || after != before+1 {
		t.Errorf("got %d transactions and error %v, want 1 and %v", after-before, err, refusal)
	}
}
