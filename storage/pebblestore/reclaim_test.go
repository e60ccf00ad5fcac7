package pebblestore

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
)

// TestSpaceIsReclaimed truncates a log and writes nothing more.
func TestSpaceIsReclaimed(t *testing.T) {
	const size, most, live = 8 << 10, 3000, 1000
	for name, cut := range map[string]struct{ low, high uint64 }{
		"head": {1, most - live},
		"tail": {live + 1, most},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := openStore(t, dir, logstore.Options{})
			random := rand.NewChaCha8([32]byte{}) // incompressible data
			for next := uint64(1); next <= most; {
				logs := make([]*raft.Log, 50)
				for i := range logs {
					logs[i] = &raft.Log{Index: next, Term: 1, Data: make([]byte, size)}
					_, _ = random.Read(logs[i].Data) // never fails
					next++
				}
				if err := s.StoreLogs(logs); err != nil {
					t.Fatal(err)
				}
			}
			if before := sizeOf(t, dir); before < most*size {
				t.Fatalf("got %d bytes on disk before the cut, want at least the %d of the entries", before, most*size)
			}
			if err := s.DeleteRange(cut.low, cut.high); err != nil {
				t.Fatal(err)
			}
			deadline := time.Now().Add(2 * time.Minute)
			for sizeOf(t, dir) > 2*live*size {
				if time.Now().After(deadline) {
					t.Fatalf("got %d bytes on disk for %d of entries", sizeOf(t, dir), live*size)
				}
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
}

// storeLarge stores incompressible entries of 512 KiB.
func storeLarge(t *testing.T, s *Store, first, last uint64) {
	t.Helper()
	data := make([]byte, 512<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	for index := first; index <= last; index++ {
		if err := s.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestLargeEntriesShareTables(t *testing.T) {
	s := openStore(t, t.TempDir(), logstore.Options{Arg: "memtable=4MiB"})
	storeLarge(t, s, 1, 20)
	if got := s.db.Metrics().Flush.Count; got > 10 {
		t.Errorf("20 entries took %d flushes, want at most 10", got)
	}
}

func TestTruncationDoesNotRewriteTheLog(t *testing.T) {
	s := openStore(t, t.TempDir(), logstore.Options{Arg: "memtable=4MiB"})
	s.reclaimer.close() // the test takes its place
	for first := uint64(1); first <= 40; first += 2 {
		storeLarge(t, s, first, first+1)
		if err := s.db.Flush(); err != nil {
			t.Fatal(err)
		}
		for s.db.Metrics().Compact.NumInProgress > 0 {
			time.Sleep(time.Millisecond)
		}
	}
	if err := s.DeleteRange(1, 10); err != nil {
		t.Fatal(err)
	}
	storeLarge(t, s, 41, 41)
	if did, err := reclaim(t.Context(), s.db, s.loadBounds().before()); err != nil || !did {
		t.Fatalf("reclaim: got %v, %v", did, err)
	}
	var rewritten uint64
	for _, level := range s.db.Metrics().Levels {
		rewritten += level.TableBytesCompacted
	}
	if rewritten > 4<<20 {
		t.Errorf("compactions rewrote %d bytes, want at most a memtable", rewritten)
	}
}

// sizeOf returns the total size of the files in dir. While pebble replaces a file, a scan may miss both
// the old and the new one, and is then repeated.
func sizeOf(t *testing.T, dir string) (total int64) {
	t.Helper()
	for {
		total = 0
		err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			info, err := entry.Info()
			if err == nil {
				total += info.Size()
			}
			return err
		})
		if err == nil {
			return total
		}
		if !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
}
