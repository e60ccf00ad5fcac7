package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"
)

// A client may say that it will send no more and wait for its answer, as `nc -N` does. To
// the server that looks as if it had left: TCP tells in both cases that nothing more
// comes, and net/http ends the request's context. Only something that is sent tells them
// apart: the machine of one that has left refuses it, and the next write fails. So a client
// is asked, with something that it ignores, once its answer takes longer than usual.

const (
	// askAfter is when a client is asked first. Most answers are out by then.
	askAfter = time.Second
	askRarer = 15 * time.Second // the longest time between two questions

	// patienceUnasked is how long one is waited for that cannot be asked.
	patienceUnasked = 10 * time.Second
)

// untilGone calls leave once the client behind c has left, if it does so before ctx ends.
// It is to be called when nothing more comes from there.
func untilGone(ctx context.Context, c *connection, after time.Duration, ask func() error, leave func()) {
	defer leave()
	for wait := after; ; wait = min(2*wait, askRarer) {
		if _, err := c.Read(nil); err != nil { // it was closed at this end
			return
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return
		}
		if ask() != nil {
			return
		}
	}
}

var errCannotAsk = errors.New("cannot probe whether the client is still connected")

// question asks a client that has no answer yet.
type question struct {
	conn *connection

	mu   sync.Mutex
	over bool // the answer has begun, or is about to
}

// ask sends an interim answer, which clients skip. Of those, older ones know only this.
func (q *question) ask() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.over {
		return nil
	}
	_, err := q.conn.Write([]byte("HTTP/1.1 100 Continue\r\n\r\n"))
	return err
}

func (q *question) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.over = true
}

// within returns a context for serving r that ends after d, or when the client has left.
// To be cancelled before an error is answered.
func (a *answer) within(r *http.Request, d time.Duration) (context.Context, context.CancelFunc) {
	conn := connIn(r)
	if conn == nil {
		return context.WithTimeout(r.Context(), d)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), d)
	q := &question{conn: conn}
	a.question = q
	conn.mu.Lock()
	conn.asking = q
	conn.mu.Unlock()
	after, ask := askAfter, q.ask
	if conn.lazy() != nil { // it takes that long to notice anything
		after /= 4
	}
	if !r.ProtoAtLeast(1, 1) { // it knows no interim answers
		after, ask = patienceUnasked, func() error { return errCannotAsk }
	}
	stop := onLeave(r, func() { untilGone(ctx, conn, after, ask, cancel) })
	return ctx, func() {
		stop()
		q.end()
		cancel()
	}
}

// While a request is served, net/http reads on in case that the client leaves: another
// goroutine and two more wake-ups for each request, a tenth of what a small write costs a
// leader with many clients (startBackgroundRead in its server.go). Most answers are out
// before anybody could leave. So here nothing is read until a request has taken a while.

// Listener returns l for a server of [NewServer], which then needs less for each
// request. With it, the context of a request does not end when the client leaves: the
// handlers of this package notice by themselves, others that wait for long may not.
func Listener(l net.Listener) net.Listener { return lazyListener{l} }

// PlainConn is Listener for a single connection, of which the first bytes may have been read.
// Unless it is nil, closed is called once the connection is closed.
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
	return c, err // with TLS net/http has to see its own type
}

// lazyConn answers net/http's reading in the background with nothing, which ends it.
type lazyConn struct {
	*net.TCPConn
	closed func()

	mu     sync.Mutex
	taken  bool   // by a handler; net/http does not read any more
	buffer *byte  // the last of the one that was read into
	whole  bool   // the request was read to its end
	early  []byte // of the next one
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
	c.whole = c.inBackground(p)
	if c.whole || len(c.early) > 0 {
		n := copy(p, c.early)
		c.early = c.early[n:]
		c.mu.Unlock()
		return n, nil
	}
	c.mu.Unlock()
	return c.TCPConn.Read(p)
}

// inBackground says whether net/http reads in the background, for which it has a byte of
// its own. One byte may also be all the room that is left in the buffer of a request. It is
// called with mu held.
func (c *lazyConn) inBackground(p []byte) bool {
	if c.taken {
		return false
	}
	last := &p[:cap(p)][cap(p)-1]
	if len(p) == 1 && last != c.buffer {
		return true
	}
	c.buffer = last
	return false
}

// endRequest is called between two requests, and when a handler takes the connection over.
func (c *lazyConn) endRequest(taken bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.taken, c.whole, c.buffer = taken, false, nil
}

// lazy is nil where net/http reads on.
func (c *connection) lazy() *lazyConn {
	if c == nil {
		return nil
	}
	lazy, _ := c.Conn.(*lazyConn)
	return lazy
}

// onLeave calls f once the client sends no more, if that is noticed before stop is called.
// That says whether f was not.
func onLeave(r *http.Request, f func()) (stop func() bool) {
	c := connIn(r)
	lazy := c.lazy()
	if lazy == nil {
		return context.AfterFunc(r.Context(), f)
	}
	l := &leaving{conn: lazy, f: f}
	l.mu.Lock()
	defer l.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.over = r.Context().Err() != nil; l.over { // what comes belongs to the next request
		return func() bool { return true }
	}
	l.late = time.AfterFunc(askAfter, l.look)
	c.leaving = l
	return l.stop
}

// leaving notices that the client of one request leaves, once that has taken a while.
type leaving struct {
	conn *lazyConn
	f    func()

	stopping sync.Mutex // held by who stops it

	mu      sync.Mutex
	late    *time.Timer
	over    bool          // nobody wants to know any more
	reading chan struct{} // closed when nothing is read any more; nil before
	left    bool
}

func (l *leaving) look() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn.mu.Lock()
	whole, more := l.conn.whole, len(l.conn.early) > 0
	l.conn.mu.Unlock()
	switch {
	case l.over, more: // the next request has come
	case !whole: // its body is still to come
		l.late.Reset(askAfter)
	default:
		l.reading = make(chan struct{})
		go l.read()
	}
}

func (l *leaving) read() {
	var b [1]byte
	n, err := l.conn.TCPConn.Read(b[:])
	l.conn.mu.Lock()
	l.conn.early = b[:n] // of the next request
	l.conn.mu.Unlock()
	l.mu.Lock()
	l.left = err != nil && !l.over
	left := l.left
	l.mu.Unlock()
	close(l.reading)
	if left {
		l.f()
	}
}

// stop is called by the handler, and when the request is over: whoever comes second finds
// the connection in other hands, and leaves it alone.
func (l *leaving) stop() bool {
	l.stopping.Lock()
	defer l.stopping.Unlock()
	l.late.Stop()
	l.mu.Lock()
	first := !l.over
	l.over = true
	reading := l.reading
	l.mu.Unlock()
	if first && reading != nil {
		_ = l.conn.SetReadDeadline(time.Now()) // ends the reading
		<-reading
		_ = l.conn.SetReadDeadline(time.Time{})
	}
	return !l.left
}
