package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// A client may half-close its connection and wait for the response, as `nc -N` does. To the server
// this looks like a disconnect: in both cases TCP reports EOF, and net/http cancels the request's
// context. Only writing tells them apart, because the host of a disconnected client resets the
// connection and the next write fails. So when a response takes longer than usual, the server
// probes the client with data that it ignores.

const (
	// probeAfter is the delay before the first probe. Most responses are sent by then.
	probeAfter       = time.Second
	maxProbeInterval = 15 * time.Second // the longest time between two probes

	// unprobedTimeout is how long the server waits for a client that cannot be probed.
	unprobedTimeout = 10 * time.Second
)

// awaitDisconnect probes the client of c with send, and calls leave when the client has disconnected
// or ctx ends. Call it after reading EOF from c.
func awaitDisconnect(ctx context.Context, c *connection, after time.Duration, send func() error, leave func()) {
	defer leave()
	for wait := after; ; wait = min(2*wait, maxProbeInterval) {
		if _, err := c.Read(nil); err != nil { // closed locally
			return
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}
		if send() != nil {
			return
		}
	}
}

var errCannotProbe = errors.New("cannot probe whether the client is still connected")

// probe checks whether a client that is waiting for a response is still connected.
type probe struct {
	conn *connection

	mu   sync.Mutex
	done bool // the response has started, or is about to
}

// send writes an interim response, which clients skip. Older clients know only 100 Continue.
func (q *probe) send() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.done {
		return nil
	}
	_, err := q.conn.Write([]byte("HTTP/1.1 100 Continue\r\n\r\n"))
	return err
}

func (q *probe) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.done = true
}

// withTimeout returns a context for serving r that ends after d, or when the client disconnects.
// Cancel it before responding with an error.
func (a *response) withTimeout(r *http.Request, d time.Duration) (context.Context, context.CancelFunc) {
	conn := requestConn(r)
	if conn == nil {
		return context.WithTimeout(r.Context(), d)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), d)
	q := &probe{conn: conn}
	a.probe = q
	conn.mu.Lock()
	conn.probe = q
	conn.mu.Unlock()
	after, ask := probeAfter, q.send
	if conn.lazy() != nil { // a lazy connection has already waited probeAfter
		after /= 4
	}
	if !r.ProtoAtLeast(1, 1) { // HTTP/1.0 has no interim responses
		after, ask = unprobedTimeout, func() error { return errCannotProbe }
	}
	stop := onDisconnect(r, func() { awaitDisconnect(ctx, conn, after, ask, cancel) })
	return ctx, func() {
		stop()
		q.end()
		cancel()
	}
}

// While it serves a request, net/http reads in the background to detect a disconnect (see its
// startBackgroundRead). That costs a goroutine and two wake-ups per request, a tenth of the cost of
// a small write on a leader with many clients. Most responses are sent before a client would give
// up, so lazyConn delays that read until a request has taken a while.

// Listener wraps l for a server from [NewServer], to reduce the cost of each request. With it, a
// request's context does not end when the client disconnects. This package's handlers detect that
// themselves, but other long-running handlers may not.
func Listener(l net.Listener) net.Listener { return lazyListener{l} }

// PlainConn is like Listener for a single connection, whose first bytes may already have been read.
// If closed is not nil, it is called when the connection is closed.
func PlainConn(c net.Conn, first []byte, closed func()) net.Conn {
	raw, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	return &lazyConn{TCPConn: raw, early: first, closed: closed}
}

type lazyListener struct{ net.Listener }

func (l lazyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if raw, ok := c.(*net.TCPConn); ok {
		return &lazyConn{TCPConn: raw}, err
	}
	return c, err // for TLS, net/http must see a *tls.Conn
}

// lazyConn returns zero bytes to net/http's background read, which ends it.
type lazyConn struct {
	*net.TCPConn
	closed func()

	mu          sync.Mutex
	hijacked    bool   // net/http no longer reads
	buffer      *byte  // the last byte of the previous read buffer
	requestRead bool   // the request was read to its end
	early       []byte // bytes of the next request
}

// Close implements net.Conn.
func (c *lazyConn) Close() error {
	err := c.TCPConn.Close()
	if err == nil && c.closed != nil { // the first time
		c.closed()
	}
	return err
}

// Read implements net.Conn.
func (c *lazyConn) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return c.TCPConn.Read(p)
	}
	c.mu.Lock()
	c.requestRead = c.inBackground(p)
	if c.requestRead || len(c.early) > 0 {
		n := copy(p, c.early)
		c.early = c.early[n:]
		c.mu.Unlock()
		return n, nil
	}
	c.mu.Unlock()
	return c.TCPConn.Read(p)
}

// inBackground reports whether p is the one-byte buffer of net/http's background read. A one-byte p
// may also be the end of the request buffer. The caller must hold mu.
func (c *lazyConn) inBackground(p []byte) bool {
	if c.hijacked {
		return false
	}
	last := &p[:cap(p)][cap(p)-1]
	if len(p) == 1 && last != c.buffer {
		return true
	}
	c.buffer = last
	return false
}

// endRequest is called between requests, and when a handler hijacks the connection.
func (c *lazyConn) endRequest(taken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hijacked, c.requestRead, c.buffer = taken, false, nil
}

// lazy returns the lazyConn, or nil if net/http does its own background read.
func (c *connection) lazy() *lazyConn {
	if c == nil {
		return nil
	}
	lazy, _ := c.Conn.(*lazyConn)
	return lazy
}

// onDisconnect calls f when the client stops sending, if that is noticed before stop is called.
// Stop reports whether it prevented the call.
func onDisconnect(r *http.Request, f func()) (stop func() bool) {
	c := requestConn(r)
	lazy := c.lazy()
	if lazy == nil {
		return context.AfterFunc(r.Context(), f)
	}
	l := &disconnectMonitor{conn: lazy, f: f}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.stopped = r.Context().Err() != nil; l.stopped { // any further bytes belong to the next request
		return func() bool { return true }
	}
	l.lateTimer = time.AfterFunc(probeAfter, l.check)
	c.monitor = l
	return l.stop
}

// disconnectMonitor detects that the client of a slow request has disconnected.
type disconnectMonitor struct {
	conn *lazyConn
	f    func()

	stopping sync.Mutex // held during stop

	mu        sync.Mutex
	lateTimer *time.Timer
	stopped   bool          // f is no longer needed
	reading   chan struct{} // closed when the read has returned; nil before it starts
	left      bool
}

func (l *disconnectMonitor) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn.mu.Lock()
	whole, more := l.conn.requestRead, len(l.conn.early) > 0
	l.conn.mu.Unlock()
	switch {
	case l.stopped, more: // the next request has arrived
	case !whole: // the body has not been read yet
		l.lateTimer.Reset(probeAfter)
	default:
		l.reading = make(chan struct{})
		go l.read()
	}
}

func (l *disconnectMonitor) read() {
	var b [1]byte
	n, err := l.conn.TCPConn.Read(b[:])
	l.conn.mu.Lock()
	l.conn.early = b[:n] // of the next request
	l.conn.mu.Unlock()
	l.mu.Lock()
	l.left = err != nil && !l.stopped
	left := l.left
	l.mu.Unlock()
	close(l.reading)
	if left {
		l.f()
	}
}

// stop is called by the handler and again when the request ends. By the second call the connection
// may be serving another request, so only the first call touches it.
func (l *disconnectMonitor) stop() bool {
	l.stopping.Lock()
	defer l.stopping.Unlock()
	l.lateTimer.Stop()
	l.mu.Lock()
	first := !l.stopped
	l.stopped = true
	reading := l.reading
	l.mu.Unlock()
	if first && reading != nil {
		_ = l.conn.SetReadDeadline(time.Now()) // interrupts the read
		<-reading
		_ = l.conn.SetReadDeadline(time.Time{})
	}
	return !l.left
}
