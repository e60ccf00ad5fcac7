package logqueue

import (
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// output records what it is given. Each write first calls before, and fails halfway with its error.
type output struct {
	before func() error
	mu     sync.Mutex
	text   strings.Builder
}

func (o *output) Write(p []byte) (n int, err error) {
	if o.before != nil {
		if err = o.before(); err != nil {
			p = p[:len(p)/2]
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.Write(p)
	return len(p), err
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func (o *output) open() Writer {
	return New(o, func(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) })
}

func blocked() (o *output, resume func()) {
	read := make(chan struct{})
	return &output{before: func() error { <-read; return nil }}, func() { close(read) }
}

func slow(each time.Duration) *output {
	return &output{before: func() error { time.Sleep(each); return nil }}
}

func printf(w io.Writer, format string, args ...any) { _, _ = fmt.Fprintf(w, format, args...) }

// A panic may follow any line.
func TestLineIsWrittenBeforeWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := slow(time.Millisecond)
		w, want := o.open(), ""
		for i := range 200 {
			printf([]io.Writer{w, w.Audit()}[i%2], "%d\n", i)
			if want += fmt.Sprintln(i); o.String() != want {
				t.Fatalf("line %d is not written yet", i)
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

func TestBlockedOutputDropsOldestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, kept, lines = 1024, maxBytes / 1024, 3000
		o, resume := blocked()
		w := o.open()
		printf(w, "first\n")
		printf(w.Audit(), "event\n")
		var waited time.Duration
		for i := range lines {
			began := time.Now()
			printf(w, "%*d\n", size-1, i)
			waited += time.Since(began)
			time.Sleep(time.Second)
		}
		if waited > 0 || w.Dropped() != lines-kept {
			t.Errorf("waited %v and dropped %d lines, want 0s and %d", waited, w.Dropped(), lines-kept)
		}
		resume()
		synctest.Wait()
		got := strings.Split(strings.TrimSpace(o.String()), "\n")
		if len(got) != 3+kept || !strings.HasSuffix(got[1], fmt.Sprintf("lines=%d audit_events=0", lines-kept)) || got[2] != "event" ||
			strings.TrimSpace(got[len(got)-1]) != fmt.Sprint(lines-1) {
			t.Errorf("got %d lines that begin with %q, want the first, the report, the event and the newest %d", len(got), got[:3], kept)
		}
	})
}

func TestAuditEventsAreBufferedAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, resume := blocked()
		w := o.open()
		printf(w, "first\n")
		for range maxEvents + 7 {
			printf(w.Audit(), "an event %1000s\n", "")
		}
		resume()
		w.Close()
		if n := strings.Count(o.String(), "an event"); n != maxEvents || !strings.Contains(o.String(), "lines=0 audit_events=7") {
			t.Errorf("got %d events after %.200q, want %d after a report of 7", n, o, maxEvents)
		}
	})
}

func TestSlowOutputTakesSmallShareOfTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := slow(maxWait / 2)
		w, start := o.open(), time.Now()
		var waited time.Duration
		for range 1000 {
			began := time.Now()
			printf(w, "line\n")
			waited += time.Since(began)
			time.Sleep(maxWait)
		}
		w.Close()
		if limit := maxWait + time.Since(start)/waitShare; waited > limit || strings.Count(o.String(), "line\n") != 1000 {
			t.Errorf("waited %v for %d bytes, want at most %v for all lines", waited, len(o.String()), limit)
		}
	})
}

func TestFailedWriteIsContinued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fixed := time.Now().Add(3 * retryAfter / 2)
		o := &output{before: func() error {
			if time.Now().Before(fixed) {
				return syscall.ENOSPC
			}
			return nil
		}}
		w := o.open()
		printf(w, "the first line\n")
		printf(w, "the second\n")
		time.Sleep(time.Minute)
		if got, want := o.String(), "the first line\nthe second\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestCloseWaitsOnlyForOutputsThatAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck, resume := blocked()
		defer resume()
		broken, read := &output{before: func() error { return syscall.EPIPE }}, slow(closeIdle/2)
		w := append(append(stuck.open(), broken.open()...), read.open()...)
		for range 5 {
			printf(w, "line\n")
		}
		began := time.Now()
		w.Close()
		if took, want := time.Since(began), strings.Repeat("line\n", 5); read.String() != want || took > 5*closeIdle/2 {
			t.Errorf("got %q after %v, want %q without further delay", read, took, want)
		}
	})
}

func TestOnlyAuditEventsFollowLastLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, resume := blocked()
		w := o.open()
		printf(w, "first\n")
		_, _ = w.WriteLast([]byte("last\n"))
		printf(w.Audit(), "event\n")
		printf(w, "late\n")
		resume()
		w.Close()
		if got, want := o.String(), "first\nlast\nevent\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
