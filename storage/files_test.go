package storage_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// checkedStores are the durable stores, each with a pattern for the files that take its newest entries.
var checkedStores = []struct {
	name, arg, newest string
	open              logstore.Opener
}{
	{"bolt", "", "raft.db", boltstore.Open},
	{"wal", "segment=64KiB", "*.wal", walstore.Open},
	{"pebble", "", "pebble/*.log", pebblestore.Open},
}

// openChecked opens a store in a new directory, and returns that.
func openChecked(t *testing.T, open logstore.Opener, arg string, mode guard.Mode) (logstore.Store, logstore.FileChecker, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "log")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s, monitors, err := wrapped.Open(open, dir, logstore.Options{Arg: arg}, wrapped.Options{Guard: guard.Options{Mode: mode}, CheckFiles: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() }) // its files may be gone
	return s, monitors.Files, dir
}

func TestWritesFailOnceFilesAreGone(t *testing.T) {
	losses := map[string]func(dir, newest string) error{
		"deleted": func(dir, _ string) error { return os.RemoveAll(dir) },
		"moved":   func(dir, _ string) error { return os.Rename(dir, dir+".old") },
		"replaced": func(dir, _ string) error {
			return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
		},
		"one file deleted": func(_, newest string) error { return os.Remove(newest) },
		"one file replaced": func(_, newest string) error {
			return errors.Join(os.WriteFile(newest+".new", nil, 0o600), os.Rename(newest+".new", newest))
		},
	}
	for _, store := range checkedStores {
		for name, lose := range losses {
			t.Run(store.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				s, files, dir := openChecked(t, store.open, store.arg, guard.Off)
				if err := s.StoreLog(&raft.Log{Index: 1, Term: 1}); err != nil {
					t.Fatal(err)
				}
				found, _ := filepath.Glob(filepath.Join(dir, store.newest))
				if err := lose(dir, found[len(found)-1]); err != nil {
					t.Fatal(err)
				}
				for what, err := range map[string]error{
					"StoreLog": s.StoreLog(&raft.Log{Index: 2, Term: 1}), "SetUint64": s.SetUint64([]byte("CurrentTerm"), 2), "CheckFiles": files.CheckFiles(),
				} {
					if err == nil || !strings.Contains(err.Error(), dir) {
						t.Errorf("%s: got %v, want an error that names the file", what, err)
					}
				}
			})
		}
	}
}

func TestDeletedMarkIsNoticed(t *testing.T) {
	_, files, dir := openChecked(t, pebblestore.Open, "", guard.On)
	if err := os.Remove(filepath.Join(dir, guard.FileName)); err != nil {
		t.Fatal(err)
	}
	if err := files.CheckFiles(); err == nil {
		t.Error("got no error, although the store would not open again")
	}
}

// A store creates, reuses and removes its own files, also in the background.
func TestOwnChangesAreNoLoss(t *testing.T) {
	for _, store := range checkedStores {
		t.Run(store.name, func(t *testing.T) {
			t.Parallel()
			s, files, _ := openChecked(t, store.open, store.arg, guard.On)
			done := make(chan error, 1)
			go func() {
				var err error
				for i := uint64(1); i <= 40 && err == nil; i++ {
					err = s.StoreLog(&raft.Log{Index: i, Term: 1, Data: make([]byte, 200<<10)})
					if i%10 == 0 {
						err = errors.Join(err, s.DeleteRange(i-9, i))
					}
					if i%20 == 5 {
						err = errors.Join(err, s.(logstore.Scrubber).Scrub())
					}
				}
				done <- err
			}()
			for len(done) == 0 && files.CheckFiles() == nil {
			}
			if err := errors.Join(<-done, files.CheckFiles()); err != nil {
				t.Error(err)
			}
		})
	}
}

// pebble ends the process if it cannot create a file. A write or a flush that is under way when the
// directory vanishes must not.
func TestPebbleSurvivesWithoutItsDirectory(t *testing.T) {
	dir := t.TempDir()
	s, err := pebblestore.Open(dir, logstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	files := s.(logstore.FileChecker)
	if err := errors.Join(files.CheckFiles(), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	_ = s.StoreLog(&raft.Log{Index: 1, Term: 1, Data: make([]byte, 4<<20)}) // fills the memtable; only CheckFiles must fail
	if err := files.CheckFiles(); err == nil {
		t.Error("CheckFiles: got no error")
	}
	_ = s.Close() // it only has to return
}

// BenchmarkCheckFiles measures one check. A write makes two.
func BenchmarkCheckFiles(b *testing.B) {
	for _, store := range checkedStores {
		b.Run(store.name, func(b *testing.B) {
			s, err := store.open(b.TempDir(), logstore.Options{})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close() //nolint:errcheck // the directory is removed
			for b.Loop() {
				if err := s.(logstore.FileChecker).CheckFiles(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
