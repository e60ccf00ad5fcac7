// Package logqueue keeps a log output that is slow, blocked or closed from holding up a node.
//
// A goroutine writes the lines. While the output keeps up, a caller waits for its line, so that a crash
// loses none. That waiting is limited to a small share of the time. Beyond it, lines are queued, and a
// full queue drops its oldest: the newest say why a node stopped.
package logqueue

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxBytes bounds the queued lines, apart from audit events. maxEvents bounds those, as in audit.File.
	maxBytes  = 1 << 20
	maxEvents = 4096

	// Callers wait for at most maxWait at once, and for one part in waitShare of the time.
	maxWait   = 50 * time.Millisecond
	waitShare = 50

	// retryAfter is the delay before a failed write is retried.
	retryAfter = time.Second
	// reportEvery limits the reports of dropped lines while the queue does not become empty.
	reportEvery = 10 * time.Second

	// Close gives up on an output that takes no line for closeIdle, or that needs more than closeTimeout.
	closeIdle    = 2 * time.Second
	closeTimeout = 10 * time.Second
)

// A Writer passes each line to all of its outputs, each of which has its own queue. Writers can be
// concatenated.
type Writer []*queue

// New returns a Writer for one output. It reports dropped lines there, through a logger that newLogger
// returns.
func New(to io.Writer, newLogger func(io.Writer) *slog.Logger) Writer {
	return Writer{{to: to, newLogger: newLogger, closing: make(chan struct{}), progress: make(chan struct{}, 1)}}
}

type kind int

const (
	logLine kind = iota
	lastLine
	auditEvent
)

// Write queues a line. It never fails.
func (w Writer) Write(text []byte) (int, error) { return w.put(text, logLine) }

// WriteLast queues a line, and discards all later ones except audit events. It never fails.
func (w Writer) WriteLast(text []byte) (int, error) { return w.put(text, lastLine) }

func (w Writer) put(text []byte, k kind) (int, error) {
	own := bytes.Clone(text)
	for _, q := range w {
		q.put(own, k)
	}
	return len(text), nil
}

// Audit returns a writer for audit events. They keep their place among the other lines, which cannot
// displace them.
func (w Writer) Audit() io.Writer { return auditWriter(w) }

type auditWriter Writer

func (w auditWriter) Write(text []byte) (int, error) { return Writer(w).put(text, auditEvent) }

// Dropped returns how many lines the outputs have lost, including audit events.
func (w Writer) Dropped() (n uint64) {
	for _, q := range w {
		q.mu.Lock()
		n += q.dropped
		q.mu.Unlock()
	}
	return n
}

// Close waits until the queued lines are written, for as long as the outputs take them. Later lines are
// still written, but not retried.
func (w Writer) Close() {
	var closing sync.WaitGroup
	for _, q := range w {
		closing.Go(func() { q.closeOnce.Do(q.close) })
	}
	closing.Wait()
}

type line struct {
	text    []byte
	number  uint64
	written chan struct{} // nil if no caller waits
}

// lane holds the queued lines of one kind.
type lane struct {
	lines []line
	bytes int
	lost  int // since the last report
}

func (l *lane) pop() line {
	first := l.lines[0]
	l.lines[0] = line{} // or the backing array would keep it alive
	l.lines, l.bytes = l.lines[1:], l.bytes-len(first.text)
	return first
}

type queue struct {
	to        io.Writer
	newLogger func(io.Writer) *slog.Logger
	progress  chan struct{} // receives after each line
	closing   chan struct{}
	closeOnce sync.Once

	mu           sync.Mutex
	logs, events lane
	count        uint64
	dropped      uint64
	reported     time.Time
	drained      chan struct{} // is closed when the writing goroutine exits; nil if there is none
	behind       bool          // a caller has waited in vain since the queue was last empty
	repaid       time.Time     // when the waiting so far is within its share
	ended        bool          // the last line has been queued
}

func (q *queue) put(text []byte, k kind) {
	began := time.Now()
	q.mu.Lock()
	if q.ended && k != auditEvent {
		q.mu.Unlock()
		return
	}
	q.ended = q.ended || k == lastLine
	q.count++
	l, patience := line{text: text, number: q.count}, maxWait
	if q.repaid.After(began) {
		patience -= q.repaid.Sub(began) / waitShare
	}
	if patience > 0 && !q.behind {
		l.written = make(chan struct{})
	}
	to := &q.logs
	if k == auditEvent {
		to = &q.events
	}
	to.lines, to.bytes = append(to.lines, l), to.bytes+len(text)
	for len(q.events.lines) > maxEvents || q.logs.bytes > maxBytes && len(q.logs.lines) > 1 {
		to.pop()
		to.lost++
		q.dropped++
	}
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.run()
	}
	q.mu.Unlock()
	if l.written != nil {
		q.await(l.written, began, patience)
	}
}

func (q *queue) await(written <-chan struct{}, began time.Time, patience time.Duration) {
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	late := false
	select {
	case <-written:
	case <-timeout.C:
		late = true
	}
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.behind = q.behind || late && q.drained != nil
	if q.repaid.Before(began) {
		q.repaid = began
	}
	q.repaid = q.repaid.Add(waitShare * min(now.Sub(began), patience))
	if most := now.Add(waitShare * maxWait); q.repaid.After(most) { // callers may have waited at the same time
		q.repaid = most
	}
}

// run writes lines until there are none.
func (q *queue) run() {
	for l, ok := q.next(); ok; l, ok = q.next() {
		q.write(l.text)
		if l.written != nil {
			close(l.written)
		}
		select {
		case q.progress <- struct{}{}:
		default:
		}
	}
}

// next returns the oldest line, or a report of dropped lines. If there is neither, run must exit.
func (q *queue) next() (l line, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	logs, events := q.logs.lines, q.events.lines
	empty := len(logs)+len(events) == 0
	switch {
	case q.logs.lost+q.events.lost > 0 && (empty || time.Since(q.reported) >= reportEvery):
		return line{text: q.report()}, true
	case empty:
		close(q.drained)
		q.drained, q.behind, q.logs, q.events = nil, false, lane{}, lane{}
		return line{}, false
	case len(events) == 0 || len(logs) > 0 && logs[0].number < events[0].number:
		return q.logs.pop(), true
	}
	return q.events.pop(), true
}

// report returns the line that counts the dropped ones. It is an error, so that no log level hides it.
func (q *queue) report() []byte {
	var text bytes.Buffer
	q.newLogger(&text).Log(context.Background(), slog.LevelError, "dropped log lines because the output was blocked or too slow",
		"lines", q.logs.lost, "audit_events", q.events.lost)
	q.logs.lost, q.events.lost, q.reported = 0, 0, time.Now()
	return text.Bytes()
}

// write retries until Close, because a full disk or a named pipe without a reader may recover.
func (q *queue) write(text []byte) {
	for {
		n, err := q.to.Write(text)
		if err == nil {
			return
		}
		text = text[n:]
		select {
		case <-time.After(retryAfter):
		case <-q.closing:
			return
		}
	}
}

func (q *queue) close() {
	close(q.closing)
	q.mu.Lock()
	drained := q.drained
	q.mu.Unlock()
	for timeout := time.After(closeTimeout); drained != nil; {
		select {
		case <-q.progress:
		case <-drained:
			return
		case <-time.After(closeIdle):
			return
		case <-timeout:
			return
		}
	}
}
