//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"

	"golang.org/x/exp/trace"
)

// count holds the goroutine and thread events in a trace.
type count struct {
	wakes   map[wake]int // goroutine wakeups, by cause
	woken   int
	begun   int // goroutines that were started
	threads int // threads that began to run Go code, most of them woken to do so
	calls   int // system calls long enough to appear in the trace
}

// wake describes a goroutine wakeup: where it waited, and which line woke it.
type wake struct{ waited, by string }

func readTrace(name string) (*count, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it was only read
	r, err := trace.NewReader(f)
	if err != nil {
		return nil, err
	}
	c := &count{wakes: make(map[wake]int)}
	waits := make(map[trace.GoID]string)
	for {
		e, err := r.ReadEvent()
		if errors.Is(err, io.EOF) {
			return c, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read a trace: %w", err)
		}
		if e.Kind() == trace.EventStateTransition {
			c.add(e, waits)
		}
	}
}

func (c *count) add(e trace.Event, waits map[trace.GoID]string) {
	s := e.StateTransition()
	switch s.Resource.Kind {
	case trace.ResourceProc:
		if from, to := s.Proc(); from == trace.ProcIdle && to == trace.ProcRunning {
			c.threads++
		}
	case trace.ResourceGoroutine:
		id := s.Resource.Goroutine()
		switch from, to := s.Goroutine(); {
		case from == trace.GoRunning && to == trace.GoWaiting:
			waits[id] = line(s.Stack, s.Reason)
		case from == trace.GoWaiting && to == trace.GoRunnable:
			c.woken++
			c.wakes[wake{waits[id], line(e.Stack(), "the network or a timer")}]++
		case from == trace.GoNotExist && to == trace.GoRunnable:
			c.begun++
		case from == trace.GoRunning && to == trace.GoSyscall:
			c.calls++
		}
	}
}

// line returns the innermost line of a stack outside the runtime and the synchronization
// packages, or otherwise if there is none.
func line(stack trace.Stack, otherwise string) string {
	for f := range stack.Frames() {
		if isRuntime(f.Func) {
			continue
		}
		dir, file, found := cutLast(f.File, "/")
		if _, pkg, deeper := cutLast(dir, "/"); found && deeper {
			file = pkg + "/" + file
		}
		_, name, _ := cutLast(f.Func, "/")
		return fmt.Sprintf("%s:%d %s", file, f.Line, name)
	}
	return otherwise
}

func isRuntime(name string) bool {
	for _, prefix := range []string{"runtime.", "sync.", "internal/", "time.", "context.", "syscall."} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return "", s, false
}

// print prints the cost per operation and per entry, then the lines that woke goroutines,
// most frequent first.
func (w work) print(to io.Writer, all []counted) error {
	t := tabwriter.NewWriter(to, 0, 0, 2, ' ', 0)
	row := func(format string, a ...any) { _, _ = fmt.Fprintf(t, format+"\n", a...) } // Flush returns the error
	for _, c := range all {
		row("\n%s: %d operations in %d entries", c.role, c.operations, c.entries)
		row("PER OPERATION\tPER ENTRY\t")
		for _, f := range []struct {
			name string
			n    int
		}{
			{"goroutines woken", c.woken},
			{"goroutines begun", c.begun},
			{"threads that took up work", c.threads},
			{"system calls", c.calls},
		} {
			row("%s\t%s", c.per(f.n), f.name)
		}
		row("\t\twaited at\twoken by")
		wakes := slices.SortedFunc(maps.Keys(c.wakes), func(a, b wake) int {
			return cmp.Or(c.wakes[b]-c.wakes[a], cmp.Compare(a.waited+a.by, b.waited+b.by))
		})
		for _, at := range wakes[:min(w.lines, len(wakes))] {
			row("%s\t%s\t%s", c.per(c.wakes[at]), at.waited, at.by)
		}
	}
	return t.Flush()
}

// per formats n per operation and per entry.
func (c counted) per(n int) string {
	return fmt.Sprintf("%.2f\t%.2f", float64(n)/float64(max(c.operations, 1)), float64(n)/float64(max(c.entries, 1)))
}
