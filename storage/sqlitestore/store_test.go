//go:build long

package sqlitestore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/sqlitestore"
)

func TestRules(t *testing.T) {
	logstoretest.RunWith(t, sqlitestore.Open, logstoretest.Options{Strict: true})
}

// open returns a store that the test closes.
func open(t *testing.T, dir string, o logstore.Options) logstore.Store {
	t.Helper()
	s, err := sqlitestore.Open(dir, o)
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

func store(t *testing.T, s logstore.Store, from, to uint64, size int) {
	t.Helper()
	for i := from; i <= to; i++ {
		if err := s.StoreLog(&raft.Log{Index: i, Term: 7, Data: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
	}
}

// Another program reads the log while a node appends to it.
func TestQueryWhileStoreIsOpen(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "50% #1") // a name that a URI has to escape
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s := open(t, dir, logstore.Options{})
	for _, name := range []string{"log.db", "log.db-wal"} {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s: got %v, error %v; want it readable only by its owner", name, info, err)
		}
	}
	if err := s.SetUint64([]byte("CurrentTerm"), 7); err != nil {
		t.Fatal(err)
	}
	db, err := sql.Open("sqlite", filepath.Join(dir, "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close() //nolint:errcheck // read-only
	for last := uint64(1); last <= 3; last++ {
		store(t, s, last, last, 10)
		var got string
		err := db.QueryRow(`SELECT max("index") || ' ' || term || ' ' || type || ' ' || length(data) || ' ' ||
			(SELECT value FROM stable WHERE key = 'CurrentTerm') FROM log`).Scan(&got)
		if want := fmt.Sprint(last, " 7 command 10 7"); err != nil || got != want {
			t.Errorf("got %q, error %v; want %q", got, err, want)
		}
	}
}

// A killed process leaves its data only in the write-ahead log. SQLite's own read-only modes either
// write to the directory or ignore that log.
func TestReadOnlyAfterAKill(t *testing.T) {
	running, killed := t.TempDir(), t.TempDir()
	store(t, open(t, running, logstore.Options{}), 1, 100, 1000)
	before := make(map[string]string)
	for _, name := range []string{"log.db", "log.db-wal"} {
		content, err := os.ReadFile(filepath.Join(running, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(killed, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
		before[name] = string(content)
	}
	s, err := sqlitestore.Open(killed, logstore.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	var l raft.Log
	if err := s.GetLog(100, &l); err != nil || len(l.Data) != 1000 {
		t.Errorf("got %d bytes, error %v; want 1000", len(l.Data), err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	files, err := os.ReadDir(killed)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		content, err := os.ReadFile(filepath.Join(killed, f.Name()))
		if err != nil || before[f.Name()] != string(content) {
			t.Errorf("%s changed, error %v", f.Name(), err)
		}
	}
}

// Truncating the head of the log, as after a snapshot, shrinks the file immediately.
func TestTruncationShrinksTheFile(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, logstore.Options{Arg: "checkpoint=1MiB"})
	store(t, s, 1, 200, 100<<10)
	size := func() int64 {
		info, err := os.Stat(filepath.Join(dir, "log.db"))
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	before := size()
	if err := s.DeleteRange(1, 190); err != nil {
		t.Fatal(err)
	}
	if after := size(); after > before/4 {
		t.Errorf("the file has %d bytes, and had %d with 20 times as many entries", after, before)
	}
}

func TestSettings(t *testing.T) {
	for _, tc := range []struct{ arg, wantErr string }{
		{"checkpoint=1MiB", ""},
		{"checkpoint=1024MiB", ""},
		{"checkpoint=0MiB", "out of range"},
		{"checkpoint=1025MiB", "out of range"},
		{"checkpoint=64", "not a whole number of MiB"},
		{"synchronous=off", "it takes checkpoint=SIZE (1MiB to 1024MiB)"},
	} {
		t.Run(tc.arg, func(t *testing.T) {
			if tc.wantErr == "" {
				open(t, t.TempDir(), logstore.Options{Arg: tc.arg})
				return
			}
			_, err := sqlitestore.Open(t.TempDir(), logstore.Options{Arg: tc.arg})
			if !errors.As(err, new(*logstore.ArgError)) || !strings.Contains(err.Error(), tc.wantErr) {
				t.Errorf("got %v, want a logstore.ArgError with %q", err, tc.wantErr)
			}
		})
	}
}

func TestOpenErrorsNamePathAndCause(t *testing.T) {
	dir := t.TempDir()
	open(t, dir, logstore.Options{})
	if _, err := sqlitestore.Open(dir, logstore.Options{}); err == nil || !strings.Contains(err.Error(), dir+" is already open") {
		t.Errorf("got %v, want it to say that %s is already open", err, dir)
	}
	other := t.TempDir()
	db, err := sql.Open("sqlite", filepath.Join(other, "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := db.Exec("CREATE TABLE accounts (id)"); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	for _, readOnly := range []bool{true, false} {
		if _, err := sqlitestore.Open(other, logstore.Options{ReadOnly: readOnly}); err == nil || !strings.Contains(err.Error(), "is not a log of this store") {
			t.Errorf("read-only %v: got %v, want it to say that the database is another", readOnly, err)
		}
	}
}

func TestScrub(t *testing.T) {
	dir, secret := t.TempDir(), "a leaked password"
	s := open(t, dir, logstore.Options{})
	leaks := func() (found bool) {
		for _, name := range []string{"log.db", "log.db-wal"} {
			b, _ := os.ReadFile(filepath.Join(dir, name))
			found = found || strings.Contains(string(b), secret)
		}
		return found
	}
	store(t, s, 1, 5, 3000)
	if err := s.StoreLog(&raft.Log{Index: 6, Data: []byte(strings.Repeat(secret, 1000))}); err != nil {
		t.Fatal(err)
	}
	store(t, s, 7, 9, 100)
	if err := s.DeleteRange(1, 7); err != nil || !leaks() {
		t.Fatalf("after DeleteRange: got %v, want the secret still in the files", err)
	}
	if err := s.(logstore.Scrubber).Scrub(); err != nil || leaks() {
		t.Errorf("after Scrub: got %v, and the secret is in the files: %v", err, leaks())
	}
	store(t, s, 10, 10, 100)
	if err := s.GetLog(8, new(raft.Log)); err != nil {
		t.Error(err)
	}
}

// A node retries a scrub for as long as a reader prevents it, which must not fill the disk.
func TestScrubWithConcurrentReader(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir, logstore.Options{})
	store(t, s, 1, 5, 3000)
	reader, err := sql.Open("sqlite", filepath.Join(dir, "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close() //nolint:errcheck // read-only
	rows, err := reader.Query("SELECT name FROM sqlite_schema")
	if err != nil || !rows.Next() {
		t.Fatal(err)
	}
	var sizes [2]int64
	for i := range sizes {
		if err := s.(logstore.Scrubber).Scrub(); err == nil {
			t.Fatal("Scrub succeeded beside a reader")
		}
		info, err := os.Stat(filepath.Join(dir, "log.db-wal"))
		if err != nil {
			t.Fatal(err)
		}
		sizes[i] = info.Size()
	}
	if sizes[1] != sizes[0] {
		t.Errorf("a retry grew the write-ahead log from %d to %d bytes", sizes[0], sizes[1])
	}
	if err := errors.Join(rows.Err(), rows.Close(), s.(logstore.Scrubber).Scrub()); err != nil {
		t.Errorf("after the reader: %v", err)
	}
}
