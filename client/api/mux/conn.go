package mux

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/pooled"
)

var (
	// ErrNotStarted means that an operation had no effect and will have none.
	ErrNotStarted = errors.New("the stream ended before the operation was begun")
	// ErrNoStreams means that a node was reached but does not serve streams.
	ErrNoStreams = errors.New("serves no streams")
	// ErrBroken means that the stream broke and the operation's outcome is unknown.
	ErrBroken = errors.New("the stream broke")
)

// RefusedError is the answer that has refused a watch or a stream, or has ended a stream.
type RefusedError struct{ Result }

func (e *RefusedError) Error() string {
	if len(e.Body) > 0 {
		return string(e.Body)
	}
	return fmt.Sprintf("it answered %d %s", e.Status, http.StatusText(e.Status))
}

// PendingError means that the wait for an operation has ended, although the node may still serve it.
type PendingError struct {
	Cause error
	// Done receives one value once the operation has a result, or its stream has ended.
	Done <-chan struct{}
}

func (e *PendingError) Error() string { return e.Cause.Error() }

func (e *PendingError) Unwrap() error { return e.Cause }

const (
	// maxResult exceeds the size of any valid result, in bytes.
	maxResult = 256 << 20

	// idleTimeout is shorter than a node's timeout for idle streams.
	idleTimeout = time.Minute
	// overdueSilence is how long a stream may be silent while it has an operation whose time is up.
	overdueSilence = 3 * time.Second
)

// Conn is the client side of a stream. It is safe for concurrent use, and batches the
// operations of concurrent callers. It closes itself when idle.
type Conn struct {
	common http.Header // fields that results do not repeat
	cancel context.CancelFunc

	ping      Operation // has no effect
	firstPing time.Duration

	mu       sync.Mutex
	wake     *sync.Cond // signaled when unsent grows or the stream closes
	unsent   []byte
	sent     int // bytes of unsent that were already read
	waiting  map[uint64]*waiter
	feeds    map[uint64]*Feed // nil unless it carries watches
	window   window           // of those
	unread   int              // bytes that they hold
	midEvent bool             // their last piece has ended within an event
	lastPart time.Time        // when one last did
	spare    sync.Pool        // of waiters
	last     uint64           // number of the latest operation
	received uint64           // count of results
	closing  bool
	ended    error

	seen         uint64 // value of last at the previous idle check
	idle         *time.Timer
	nextDeadline time.Time // earliest deadline of any operation; zero for none
	expiry       *time.Timer
}

// waiter waits for the result of an operation. Waiters are reused.
type waiter struct {
	until    time.Time // zero for no deadline
	received uint64    // Conn.received when the operation was sent
	pending  bool      // its caller has left with a PendingError
	done     chan struct{}
	result   Result
	err      error
}

// Open opens a stream to the node at url. The transport must not follow redirects. Open
// returns once a first result has arrived, because a proxy that buffers requests or responses
// cannot carry a stream. The context applies only to opening.
func Open(ctx context.Context, t http.RoundTripper, url string, header http.Header) (*Conn, error) {
	c := &Conn{ping: Operation{Method: http.MethodGet, Target: "/healthz"}}
	if err := c.connect(ctx, t, url, "/stream", header, 64<<10); err != nil {
		return nil, err
	}
	return c, nil
}

// connect opens the stream at a path, and waits for the result of a first ping. It reads through a buffer of that many bytes.
func (c *Conn) connect(ctx context.Context, t http.RoundTripper, url, path string, header http.Header, buffer int) error {
	c.waiting = make(map[uint64]*waiter)
	c.wake = sync.NewCond(&c.mu)
	c.spare.New = func() any { return &waiter{done: make(chan struct{}, 1)} }
	var all context.Context
	all, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, c.cancel)()
	context.AfterFunc(all, c.Close) // net/http waits for the body's Read, also when it gives up
	r, err := http.NewRequestWithContext(all, http.MethodPost, url+path, body{c})
	if err != nil {
		return err
	}
	maps.Copy(r.Header, header)
	r.Header.Set("Content-Type", Type)
	r.Close = true // or a Go server that refuses the request, as a starting node does, first waits for its end
	resp, err := t.RoundTrip(r)
	if err != nil {
		c.cancel()
		return err
	}
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Content-Type") != Type {
		refusal := &RefusedError{Result{Status: resp.StatusCode, Fields: FieldsOf(resp.Header)}}
		if resp.Header.Get("Content-Type") == api.ProblemType {
			refusal.Body, _ = io.ReadAll(io.LimitReader(resp.Body, maxHead)) // the status is enough
		}
		c.cancel()
		_ = resp.Body.Close()
		return fmt.Errorf("%s %w: %w", url, ErrNoStreams, refusal)
	}
	c.common = resp.Header
	c.idle = time.AfterFunc(idleTimeout, c.closeIfIdle)
	c.expiry = time.AfterFunc(idleTimeout, c.expire)
	go c.receive(resp.Body, buffer)
	if c.firstPing, err = c.Ping(ctx); err != nil {
		c.cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		if errors.As(c.ended, new(*RefusedError)) { // before the operation was sent
			return c.ended
		}
		return err
	}
	return nil
}

// Ping returns how long an operation without an effect takes, or 0 and the error of [Conn.Do].
func (c *Conn) Ping(ctx context.Context) (time.Duration, error) {
	began := time.Now()
	if _, err := c.Do(ctx, new(c.ping), time.Time{}); err != nil {
		return 0, err
	}
	return time.Since(began), nil
}

// FirstPing returns the duration of the ping with which the stream was opened.
func (c *Conn) FirstPing() time.Duration { return c.firstPing }

// Do assigns the operation a number, sends it and returns its result. After any error but
// [ErrNotStarted], the operation may have been served or may still be.
//
// Do waits until ctx ends, or until the given time, and then returns a [*PendingError]. If no result at all has
// arrived by that time, the stream ends, so that other operations need not time out too. If until is zero, the
// deadline of ctx has that effect, and Do returns the error of ctx.
func (c *Conn) Do(ctx context.Context, o *Operation, until time.Time) (Result, error) {
	call, err := c.Start(o, until)
	if err != nil {
		return Result{}, err
	}
	return call.Wait(ctx)
}

// A Call is an operation that has its place in a stream.
type Call struct {
	c      *Conn
	w      *waiter
	number uint64
}

// Start is the first half of [Conn.Do]. It does not block. Unless it fails, call [Call.Wait] exactly once.
func (c *Conn) Start(o *Operation, until time.Time) (Call, error) {
	w := c.spare.Get().(*waiter)
	defer c.wake.Signal()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil || c.closing {
		return Call{}, ErrNotStarted
	}
	if !until.IsZero() && (c.nextDeadline.IsZero() || until.Before(c.nextDeadline)) {
		c.nextDeadline = until
		c.expiry.Reset(time.Until(until))
	}
	c.last++
	o.Number, w.until, w.received = c.last, until, c.received
	c.waiting[o.Number] = w
	c.unsent = o.Append(c.unsent)
	return Call{c, w, c.last}, nil
}

// Wait is the second half of [Conn.Do].
func (call Call) Wait(ctx context.Context) (Result, error) {
	c, w := call.c, call.w
	select {
	case <-w.done:
	case <-ctx.Done():
		if err := c.giveUp(call.number, w, ctx.Err()); err != nil {
			return Result{}, err
		}
		<-w.done // the result arrived anyway
	}
	r, err := w.result, w.err
	w.result, w.err = Result{}, nil
	c.spare.Put(w)
	return r, err
}

// expire ends the wait for the operations whose time is up.
func (c *Conn) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.nextDeadline = time.Time{}
	for number, w := range c.waiting {
		if w.until.IsZero() {
			continue
		}
		overdue := !now.Before(w.until)
		if overdue {
			c.abortIfSilent(w)
			w.until, w.received = now.Add(overdueSilence), c.received
		}
		if c.nextDeadline.IsZero() || w.until.Before(c.nextDeadline) {
			c.nextDeadline = w.until
		}
		if overdue && !w.pending {
			w.err = c.leavePending(number, w, context.DeadlineExceeded)
			w.done <- struct{}{}
		}
	}
	if !c.nextDeadline.IsZero() {
		c.expiry.Reset(c.nextDeadline.Sub(now))
	}
}

// giveUp ends the wait of w, and returns its error. It returns nil if w is already done.
func (c *Conn) giveUp(number uint64, w *waiter, cause error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.waiting[number] != w:
		return nil
	case !w.until.IsZero():
		return c.leavePending(number, w, cause)
	case errors.Is(cause, context.DeadlineExceeded):
		c.abortIfSilent(w)
	}
	delete(c.waiting, number)
	return cause
}

// leavePending replaces w with a waiter that has no caller.
func (c *Conn) leavePending(number uint64, w *waiter, cause error) error {
	done := make(chan struct{}, 1)
	c.waiting[number] = &waiter{until: w.until, received: w.received, pending: true, done: done}
	return &PendingError{cause, done}
}

// abortIfSilent ends the stream if no result has arrived while w has waited.
func (c *Conn) abortIfSilent(w *waiter) {
	if c.received == w.received {
		c.cancel()
		c.closing = true
	}
}

// Ended reports whether the stream has stopped accepting operations.
func (c *Conn) Ended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended != nil || c.closing
}

// Common returns the header fields that apply to every result unless it overrides them.
func (c *Conn) Common() http.Header { return c.common }

// Close stops accepting operations. The stream ends after the last result.
func (c *Conn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing = true
	c.wake.Signal()
}

// Abort ends the stream immediately. The outcome of operations in flight is unknown.
func (c *Conn) Abort() { c.cancel() }

func (c *Conn) closeIfIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 && c.seen == c.last {
		c.closing = true
		c.wake.Signal()
		return
	}
	c.seen = c.last
	c.idle.Reset(idleTimeout)
}

// receive dispatches results until the stream ends.
func (c *Conn) receive(from io.ReadCloser, buffer int) {
	defer c.cancel()
	defer from.Close() //nolint:errcheck // it was only read
	in := bufio.NewReaderSize(from, buffer)
	var frame pooled.Buffer
	allocate := newBytes // callers keep results
	if c.feeds != nil {
		allocate = frame.Extend
	}
	for {
		frame = pooled.Buffer{}
		r, err := readResult(in, maxResult, allocate)
		if err != nil {
			c.end(fmt.Errorf("%w: %w", ErrBroken, err))
			return
		}
		if r.Number == 0 { // about the stream itself
			c.end(fmt.Errorf("%w: %w", ErrNotStarted, &RefusedError{r}))
			return
		}
		c.mu.Lock()
		c.received++
		if c.feeds != nil && r.Status == http.StatusPartialContent { // also of a watch that was closed
			c.receivedEvents(r.Body)
		}
		if f := c.feeds[r.Number]; f != nil {
			f.add(r, frame)
		}
		w := c.waiting[r.Number]
		delete(c.waiting, r.Number)
		c.mu.Unlock()
		if w != nil {
			w.result = r
			w.done <- struct{}{}
		}
	}
}

func (c *Conn) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = err
	c.idle.Stop()
	c.expiry.Stop()
	c.wake.Signal()
	for _, f := range c.feeds {
		f.end(err)
	}
	for number, w := range c.waiting {
		delete(c.waiting, number)
		w.err = err
		w.done <- struct{}{}
	}
}

// body is the request body: the operations, as they are queued.
type body struct{ c *Conn }

// Read implements io.Reader.
func (b body) Read(p []byte) (int, error) {
	c := b.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.unsent) == 0 {
		if c.closing || c.ended != nil {
			return 0, io.EOF
		}
		c.wake.Wait()
		c.mu.Unlock()
		runtime.Gosched() // lets other goroutines add their operations to this batch
		c.mu.Lock()
	}
	n := copy(p, c.unsent[c.sent:])
	if c.sent += n; c.sent == len(c.unsent) {
		c.sent, c.unsent = 0, c.unsent[:0]
		if cap(c.unsent) > 1<<20 {
			c.unsent = nil
		}
	}
	return n, nil
}

// Close implements io.Closer: net/http sends no more of the request.
func (b body) Close() error {
	b.c.Close()
	return nil
}
