package audit

import (
	"bytes"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxWaiting bounds the number of queued lines.
	maxWaiting = 4096
	// retryAfter is the delay before a failed write is retried.
	retryAfter = time.Second
	// closeTimeout is how long a stopping node waits for the disk.
	closeTimeout = 2 * time.Second
)

// File appends lines to a file in the background. It reopens the file if it is renamed or deleted,
// as log rotation does. While the disk is full or hung, lines are queued. If the queue is full, new
// lines are dropped, and the node's log reports how many.
type File struct {
	path  string
	log   *slog.Logger
	lines chan []byte // a nil line reopens the file
	lost  atomic.Int64
	done  chan struct{} // closed when the writer has exited
	end   chan struct{} // closed when the writer must stop retrying

	mu     sync.RWMutex // held while a line is put into lines
	closed bool

	// Owned by the writer goroutine.
	file    *os.File
	written int // bytes of the current line that are already written
	failing bool
}

// OpenFile opens a file, creating it with mode 0600 if necessary. Later errors are reported to log.
func OpenFile(path string, log *slog.Logger) (*File, error) {
	f := &File{
		path: path, log: log.With("file", path),
		lines: make(chan []byte, maxWaiting), done: make(chan struct{}), end: make(chan struct{}),
	}
	if err := f.open(); err != nil {
		return nil, err
	}
	go f.run()
	return f, nil
}

func (f *File) open() error {
	// Opening a pipe would block until it has a reader.
	if info, err := os.Stat(f.path); err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 {
		return fmt.Errorf("open %s: it is a pipe or a socket, not a file", f.path)
	}
	file, err := os.OpenFile(f.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if f.file != nil {
		_ = f.file.Close() // there is no way to recover from an error here
	}
	f.file, f.written = file, 0
	return nil
}

// Write queues a line. It never blocks and never fails.
func (f *File) Write(line []byte) (int, error) {
	if !f.put(bytes.Clone(line)) && f.lost.Add(1) == 1 {
		f.log.Error("dropping audit log entries: the disk is full or too slow, or the node is stopping")
	}
	return len(line), nil
}

func (f *File) put(line []byte) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.closed {
		return false
	}
	select {
	case f.lines <- line:
		return true
	default:
		return false
	}
}

// Reopen closes the file and reopens it by name, in the background.
func (f *File) Reopen() { f.put(nil) }

// Close writes the queued lines, unless that takes too long.
func (f *File) Close() error {
	f.mu.Lock()
	if !f.closed {
		f.closed = true
		close(f.lines)
		time.AfterFunc(closeTimeout, func() { close(f.end) })
	}
	f.mu.Unlock()
	select {
	case <-f.done:
	case <-f.end:
	}
	if lost := f.lost.Load() + int64(len(f.lines)); lost > 0 {
		return fmt.Errorf("the audit log %s is missing the last %d entries", f.path, lost)
	}
	return nil
}

func (f *File) run() {
	defer close(f.done)
	defer func() { _ = f.file.Close() }() // each line was written, or its error was logged
	for line := range f.lines {
		for {
			err := f.write(line)
			f.logResult(err)
			if err == nil {
				break
			}
			select {
			case <-time.After(retryAfter):
			case <-f.end:
				f.lost.Add(1)
				return
			}
		}
	}
}

func (f *File) write(line []byte) error {
	if line == nil || f.moved() {
		if err := f.open(); err != nil {
			return err
		}
	}
	n, err := f.file.Write(line[f.written:])
	f.written += n
	if err == nil {
		f.written = 0
	}
	return err
}

// moved reports whether the path no longer refers to the open file.
func (f *File) moved() bool {
	there, err := os.Stat(f.path)
	if err != nil {
		return true
	}
	open, err := f.file.Stat()
	return err == nil && !os.SameFile(there, open)
}

// logResult logs when writes to the file start failing, and when they recover.
func (f *File) logResult(err error) {
	switch {
	case err != nil && !f.failing:
		f.log.Error("cannot write the audit log; queuing entries", "error", err)
	case err == nil && (f.failing || f.lost.Load() > 0):
		f.log.Warn("resumed writing the audit log", "lost_entries", f.lost.Swap(0))
	}
	f.failing = err != nil
}
