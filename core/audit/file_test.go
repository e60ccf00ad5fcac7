package audit

import (
	"bytes"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// said is a log buffer that is safe to read while it is written.
type said struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *said) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(b)
}

func (s *said) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func open(t *testing.T, path string) (*File, *said) {
	t.Helper()
	var log said
	f, err := OpenFile(path, slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, &log
}

// eventually waits for what the file's goroutine does.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for begun := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(begun) > time.Minute {
			t.Fatalf("%s does not come", what)
		}
	}
}

func write(t *testing.T, f io.Writer, line string) {
	t.Helper()
	if n, err := io.WriteString(f, line+"\n"); n != len(line)+1 || err != nil {
		t.Fatalf("%s gave %d, %v", line, n, err)
	}
}

func has(path, want string) func() bool {
	return func() bool {
		got, _ := os.ReadFile(path)
		return string(got) == want
	}
}

func TestFileIsRotated(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows renames no file that is open")
	}
	path := filepath.Join(t.TempDir(), "audit")
	if err := os.WriteFile(path, []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f, _ := open(t, path)
	write(t, f, "1")
	eventually(t, "the first line", has(path, "before\n1\n"))
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	write(t, f, "2")
	eventually(t, "a line in the new file", has(path, "2\n"))
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	f.Reopen()
	eventually(t, "an empty file", has(path, ""))
	write(t, f, "3")
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if !has(path, "3\n")() || !has(path+".1", "before\n1\n")() {
		t.Error("a line is in the wrong file, or in none")
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info.Mode(), err)
	}
	write(t, f, "after it was closed")
}

// A full disk blocks no caller. Queued lines are written once there is space.
func TestFullDisk(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("needs /dev/full")
	}
	path := filepath.Join(t.TempDir(), "audit")
	if err := os.Symlink("/dev/full", path); err != nil {
		t.Fatal(err)
	}
	f, log := open(t, path)
	write(t, f, "1")
	eventually(t, "a word on the full disk", func() bool { return strings.Contains(log.String(), "cannot write") })
	for range maxWaiting + 10 {
		write(t, f, "2")
	}
	if !strings.Contains(log.String(), "dropping audit log entries") {
		t.Errorf("with too many lines, the log says %s", log)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	eventually(t, "what waited", has(path, "1\n"+strings.Repeat("2\n", maxWaiting)))
	eventually(t, "a word on what was lost", func() bool { return strings.Contains(log.String(), "lost_entries=10") })
	if n := strings.Count(log.String(), "\n"); n > 4 {
		t.Errorf("it took %d lines to say so:\n%s", n, log)
	}
}

func TestNotARegularFile(t *testing.T) {
	for _, path := range []string{t.TempDir(), filepath.Join(t.TempDir(), "none", "audit"), ""} {
		if _, err := OpenFile(path, slog.New(slog.DiscardHandler)); err == nil {
			t.Errorf("%q was opened", path)
		}
	}
}
