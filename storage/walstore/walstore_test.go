package walstore_test

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/walstore"
)

func open(t *testing.T, dir string, o logstore.Options) logstore.Store {
	t.Helper()
	s, err := walstore.Open(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func files(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// TestReadOnlyAfterCrash covers the two things that raft-wal repairs when it opens: a newest segment
// that was listed but not created, and a leftover segment.
func TestReadOnlyAfterCrash(t *testing.T) {
	dir := t.TempDir()
	s, err := walstore.Open(dir, logstore.Options{Arg: "segment=64KiB"})
	if err != nil {
		t.Fatal(err)
	}
	err = s.StoreLogs([]*raft.Log{{Index: 1, Term: 1, Data: make([]byte, 100<<10)}}) // fills a segment
	if err != nil {
		t.Fatal(err)
	}
	if err := s.SetUint64([]byte("k"), 1); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(7, 8); err != nil { // waits for the next segment
		t.Fatal(err)
	}
	if err := s.StoreLog(&raft.Log{Index: 2, Term: 1}); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(2, 2); err != nil { // the newest segment is empty now
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(segments) < 2 {
		t.Fatalf("got segments %v, error %v; want two or more", segments, err)
	}
	if err := os.Remove(segments[len(segments)-1]); err != nil {
		t.Fatal(err)
	}
	leftover := filepath.Join(dir, "00000000000000000900-00000000000000ff.wal")
	if err := os.WriteFile(leftover, []byte("left over"), 0o600); err != nil {
		t.Fatal(err)
	}
	before := files(t, dir)
	r := open(t, dir, logstore.Options{ReadOnly: true})
	if last, err := r.LastIndex(); err != nil || last != 1 {
		t.Errorf("got last index %d, error %v; want 1", last, err)
	}
	var got raft.Log
	if err := r.GetLog(1, &got); err != nil || len(got.Data) != 100<<10 {
		t.Errorf("got entry with %d bytes, error %v; want %d", len(got.Data), err, 100<<10)
	}
	if after := files(t, dir); !slices.Equal(before, after) {
		t.Errorf("got files %v, want %v", after, before)
	}
}

func TestSettings(t *testing.T) {
	for _, arg := range []string{"segment=1KiB", "segment=4GiB", "segment=big", "size=1MiB"} {
		_, err := walstore.Open(t.TempDir(), logstore.Options{Arg: arg})
		if err == nil || !strings.Contains(err.Error(), "it takes segment=SIZE (64KiB to 2047MiB)") {
			t.Errorf("%s: got %v, want an error that says what is taken", arg, err)
		}
	}
}

func TestEntryTooLarge(t *testing.T) {
	s := open(t, t.TempDir(), logstore.Options{Arg: "segment=1MiB"})
	err := s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2, Data: make([]byte, 64<<20)}})
	if err == nil || !strings.Contains(err.Error(), "log entry 2") {
		t.Errorf("got %v, want an error that names the entry", err)
	}
	if last, err := s.LastIndex(); err != nil || last != 0 {
		t.Errorf("got last index %d, error %v; want nothing stored", last, err)
	}
}

func TestNewLogIsSmallAndPrivate(t *testing.T) {
	dir := t.TempDir()
	if err := open(t, dir, logstore.Options{}).StoreLog(&raft.Log{Index: 1}); err != nil {
		t.Fatal(err)
	}
	var total int64
	for _, name := range files(t, dir) {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		total += info.Size()
		if runtime.GOOS != "windows" && info.Size() > 0 && info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", name, info.Mode())
		}
	}
	if total > 9<<20 {
		t.Errorf("a new log takes %d bytes, want at most 9 MiB", total)
	}
}

// Earlier releases wrote 64 MiB segments. Such a log continues with smaller ones, which
// still hold the largest entry.
func TestSegmentSizeShrinks(t *testing.T) {
	const largest = 64<<20 - 128
	large := bytes.Repeat([]byte("0123456789abcdef"), largest/16)
	dir := t.TempDir()
	entries := [][]byte{[]byte("old"), large, large, []byte("new")}
	for i, arg := range []string{"segment=64MiB", "", "", ""} {
		s := open(t, dir, logstore.Options{Arg: arg})
		err := s.StoreLog(&raft.Log{Index: uint64(i + 1), Data: entries[i]})
		if err := errors.Join(err, s.Close()); err != nil {
			t.Fatalf("entry %d: %v", i+1, err)
		}
	}
	s := open(t, dir, logstore.Options{})
	for i, want := range entries {
		var got raft.Log
		if err := s.GetLog(uint64(i+1), &got); err != nil || !bytes.Equal(got.Data, want) {
			t.Errorf("entry %d: got %d bytes, error %v; want the %d that were stored", i+1, len(got.Data), err, len(want))
		}
	}
}

// TestFilesAreRaftWALs opens the same directory with raft-wal, both ways.
func TestFilesAreRaftWALs(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, logstore.Options{Arg: "segment=1MiB"})
	if err := s.StoreLog(&raft.Log{Index: 1, Term: 4, Data: []byte("ours")}); err != nil {
		t.Fatal(err)
	}
	if err := s.SetUint64([]byte("CurrentTerm"), 4); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	w, err := wal.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if term, err := w.GetUint64([]byte("CurrentTerm")); err != nil || term != 4 {
		t.Errorf("raft-wal got term %d, error %v; want 4", term, err)
	}
	if err := w.StoreLog(&raft.Log{Index: 2, Term: 4, Data: []byte("theirs")}); err != nil {
		t.Fatal(err)
	}
	if _, err := walstore.Open(dir, logstore.Options{}); err == nil || !strings.Contains(err.Error(), "already open") {
		t.Errorf("got %v while raft-wal has it, want it to be already open", err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	var got raft.Log
	if err := open(t, dir, logstore.Options{}).GetLog(2, &got); err != nil || string(got.Data) != "theirs" {
		t.Errorf("got %q, error %v; want what raft-wal stored", got.Data, err)
	}
}

func TestLoggerReceivesRaftWALMessages(t *testing.T) {
	dir := t.TempDir()
	var heard bytes.Buffer
	s := open(t, dir, logstore.Options{Arg: "segment=64KiB", Logger: slog.New(slog.NewTextHandler(&heard, nil))})
	if err := s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}); err != nil {
		t.Fatal(err)
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(segments) != 1 {
		t.Fatalf("got segments %v, error %v; want one", segments, err)
	}
	if err := os.Remove(segments[0]); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteRange(1, 2); err != nil {
		t.Fatal(err)
	}
	if want := "level=ERROR msg=\"failed to delete old segment\""; !strings.Contains(heard.String(), want) {
		t.Errorf("got log %q, want it to have %q", heard.String(), want)
	}
}
