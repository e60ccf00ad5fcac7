package httpapi

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

const (
	readHeaderTimeout = 10 * time.Second
	readTimeout       = time.Minute // enough for 4 MiB over a slow link

	idleTimeout = 3 * time.Minute

	// A key of 4 KiB, each byte escaped, and room for a browser's headers.
	maxHeaderBytes = 64 << 10

	responseMargin = 10 * time.Second // to write a response once it is ready

	// maxHTTP2Streams limits the concurrent requests on an HTTP/2 connection. Further requests
	// wait, possibly forever behind watches and locks, so net/http's default of 250 is too low.
	maxHTTP2Streams = 10_000
)

// NewServer returns a server for h, which is or wraps a [Handler]. It sets every timeout, so that
// slow or silent clients cannot hold connections forever; long calls extend their own deadlines.
// Its Shutdown waits for requests, but not for connections that never sent one. It uses only
// RequestTimeout, MaxConns and Logger from o.
func NewServer(h http.Handler, o Options) *http.Server {
	o = o.withDefaults()
	unused := &unusedConns{conns: make(map[net.Conn]struct{})}
	all := newConnections(o.MaxConns)
	s := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      readTimeout + o.RequestTimeout + responseMargin,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: maxHTTP2Streams},
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelWarn),
		ConnContext:       all.add,
		ConnState: func(c net.Conn, state http.ConnState) {
			all.trackState(c, state)
			unused.trackState(c, state)
		},
	}
	s.RegisterOnShutdown(unused.close)
	return s
}

// extendWriteDeadline allows a response to take d, regardless of the server's WriteTimeout. The
// read deadline needs no change: net/http clears it once the body is read.
func extendWriteDeadline(w *response, d time.Duration) {
	// Some writers, as in tests, do not support deadlines.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(d + responseMargin))
}

// connections tracks and limits a server's connections. Each uses a file descriptor, and the
// process must keep some for its log and for other nodes. At the limit, a new connection replaces
// the one that has been idle longest. If none is idle, the client is told that the node is busy,
// unless it is another node.
type connections struct {
	limit int // 0 means no limit

	mu   sync.Mutex
	open map[net.Conn]*connection
	idle *list.List // idle connections, longest idle first
}

// connection is the per-connection state that requests can reach.
type connection struct {
	net.Conn
	all       *connections
	overLimit bool          // accepted beyond the limit
	idle      *list.Element // nil while it serves a request
	counted   bool          // after it is hijacked: the handler calls closed
	abandoned atomic.Bool   // see [departure.abandoned]

	// A handler's ongoing use of the connection. It can outlive the request, as it does behind
	// http.TimeoutHandler.
	mu      sync.Mutex
	probe   *probe
	monitor *disconnectMonitor
}

// connKey is the context key for a request's connection.
type connKey struct{}

func newConnections(limit int) *connections {
	return &connections{limit: limit, open: make(map[net.Conn]*connection), idle: list.New()}
}

// requestConn returns the connection of r. It returns nil if a half-close cannot cancel the
// request's context: in HTTP/2, on a stream of operations, and without [NewServer].
func requestConn(r *http.Request) *connection {
	c, _ := r.Context().Value(connKey{}).(*connection)
	if r.ProtoMajor != 1 {
		return nil
	}
	return c
}

func withoutConn(ctx context.Context) context.Context {
	return context.WithValue(ctx, connKey{}, (*connection)(nil))
}

// add is the server's ConnContext hook, which runs before ConnState.
func (cs *connections) add(ctx context.Context, conn net.Conn) context.Context {
	c := &connection{Conn: conn, all: cs}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.limit > 0 && len(cs.open) >= cs.limit && !cs.evictIdle() {
		c.overLimit = true
		if len(cs.open) >= cs.limit+cs.limit/8 { // too far over the limit even to send an error
			_ = conn.Close()
		}
	}
	cs.open[conn] = c
	return context.WithValue(ctx, connKey{}, c)
}

// evictIdle closes the connection that has been idle longest, and reports whether there was one.
func (cs *connections) evictIdle() bool {
	oldest := cs.idle.Front()
	if oldest == nil {
		return false
	}
	c := oldest.Value.(*connection)
	cs.remove(c)
	_ = c.Close() // its client reconnects when it needs to
	return true
}

// trackState is the server's ConnState hook.
func (cs *connections) trackState(conn net.Conn, state http.ConnState) {
	c := cs.setState(conn, state)
	if c != nil && (state == http.StateIdle || state == http.StateHijacked) {
		c.endRequest(state == http.StateHijacked)
	}
}

func (cs *connections) setState(conn net.Conn, state http.ConnState) *connection {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c := cs.open[conn]
	if c == nil {
		return nil
	}
	switch state {
	case http.StateNew, http.StateIdle:
		if c.idle == nil {
			c.idle = cs.idle.PushBack(c)
		}
	case http.StateActive:
		cs.markBusy(c)
	case http.StateHijacked, http.StateClosed:
		if cs.markBusy(c); !c.counted {
			cs.remove(c)
		}
	}
	return c
}

// endRequest stops a handler's remaining use of the connection.
func (c *connection) endRequest(taken bool) {
	c.mu.Lock()
	pending, monitor := c.probe, c.monitor
	c.probe, c.monitor = nil, nil
	c.mu.Unlock()
	if pending != nil {
		pending.end()
	}
	if monitor != nil {
		monitor.stop()
	}
	if lazy := c.lazy(); lazy != nil {
		lazy.endRequest(taken)
	}
}

func (cs *connections) markBusy(c *connection) {
	if c.idle != nil {
		cs.idle.Remove(c.idle)
		c.idle = nil
	}
}

func (cs *connections) remove(c *connection) {
	cs.markBusy(c)
	delete(cs.open, c.Conn)
}

// setCounted sets whether a hijacked connection counts toward the limit until closed is called. The
// server does not report when a hijacked connection is closed.
func (c *connection) setCounted(counted bool) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.counted = counted
}

// CheckConnLimit returns an error if ctx is from a connection that [NewServer] accepted beyond its limit.
// Another API on that server should refuse such a client, and close the connection.
func CheckConnLimit(ctx context.Context) error {
	if c, _ := ctx.Value(connKey{}).(*connection); c != nil && c.overLimit {
		return errors.New("the node has reached its connection limit and no connection is idle: try again soon or ask another node")
	}
	return nil
}

// CountHijacked keeps the connection of r counted toward its server's limit after another API hijacks
// it, until free is called. It returns an error if the connection is over the limit.
func CountHijacked(r *http.Request) (free func(), err error) {
	if err := CheckConnLimit(r.Context()); err != nil {
		return nil, err
	}
	c, _ := r.Context().Value(connKey{}).(*connection)
	if c == nil { // the server is not from NewServer
		return func() {}, nil
	}
	c.setCounted(true)
	return c.closed, nil
}

// closed is called for a hijacked connection that is counted.
func (c *connection) closed() {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.all.remove(c)
}

// refuseOverLimit refuses a request whose connection is over the limit. Health checks, metrics and
// other nodes are exempt.
func refuseOverLimit(w *response, r *http.Request, res *resource) error {
	if CheckConnLimit(r.Context()) == nil || res.anyQuery || w.caller.Relayed() {
		return nil
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: api.CodeBusy, retry: true, closing: true,
		detail: "the node has reached its connection limit and no connection is idle; nothing was changed, try again soon or ask another node",
	}
}

// unusedConns tracks the connections that have never sent anything, such as a client's spare ones.
// Shutdown treats them as active until they are five seconds old, which would delay a stopping
// node.
type unusedConns struct {
	mu      sync.Mutex
	conns   map[net.Conn]struct{}
	closing bool
}

// trackState is the server's ConnState hook.
func (s *unusedConns) trackState(c net.Conn, state http.ConnState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case state != http.StateNew:
		delete(s.conns, c)
	case s.closing: // accepted just before the listener was closed
		_ = c.Close()
	default:
		s.conns[c] = struct{}{}
	}
}

// close closes all unused connections. None of them has started a request.
func (s *unusedConns) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for c := range s.conns {
		_ = c.Close()
	}
}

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
func (p *probe) send() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done {
		return nil
	}
	_, err := p.conn.Write([]byte("HTTP/1.1 100 Continue\r\n\r\n"))
	return err
}

func (p *probe) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = true
}

// withTimeout returns a context for serving r that ends after d, or when the client disconnects.
// Cancel it before responding with an error.
func (w *response) withTimeout(r *http.Request, d time.Duration) (context.Context, context.CancelFunc) {
	conn := requestConn(r)
	if conn == nil {
		return context.WithTimeout(r.Context(), d)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), d)
	q := &probe{conn: conn}
	w.probe = q
	conn.mu.Lock()
	conn.probe = q
	conn.mu.Unlock()
	after, ask := probeAfter, q.send
	if conn.lazy() != nil { // w lazy connection has already waited probeAfter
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
// startBackgroundRead). That costs a goroutine and two wake-ups per request. Most responses are sent
// before a client would give up, so lazyConn delays that read until a request has taken a while.
//
// This depends on how net/http reads, but it pays: with 64 clients, a leader needs 4 to 10 % less
// CPU time for a small write, and about 20 % less for a linearizable read. Stale reads gain nothing.
// BenchmarkLazyRead shows whether that still holds for a new release of Go.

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
	m := &disconnectMonitor{conn: lazy, f: f}
	m.mu.Lock()
	defer m.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.stopped = r.Context().Err() != nil; m.stopped { // any further bytes belong to the next request
		return func() bool { return true }
	}
	m.lateTimer = time.AfterFunc(probeAfter, m.check)
	c.monitor = m
	return m.stop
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

func (m *disconnectMonitor) check() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn.mu.Lock()
	whole, more := m.conn.requestRead, len(m.conn.early) > 0
	m.conn.mu.Unlock()
	switch {
	case m.stopped, more: // the next request has arrived
	case !whole: // the body has not been read yet
		m.lateTimer.Reset(probeAfter)
	default:
		m.reading = make(chan struct{})
		go m.read()
	}
}

func (m *disconnectMonitor) read() {
	var b [1]byte
	n, err := m.conn.TCPConn.Read(b[:])
	m.conn.mu.Lock()
	m.conn.early = b[:n] // of the next request
	m.conn.mu.Unlock()
	m.mu.Lock()
	m.left = err != nil && !m.stopped
	left := m.left
	m.mu.Unlock()
	close(m.reading)
	if left {
		m.f()
	}
}

// stop is called by the handler and again when the request ends. By the second call the connection
// may be serving another request, so only the first call touches it.
func (m *disconnectMonitor) stop() bool {
	m.stopping.Lock()
	defer m.stopping.Unlock()
	m.lateTimer.Stop()
	m.mu.Lock()
	first := !m.stopped
	m.stopped = true
	reading := m.reading
	m.mu.Unlock()
	if first && reading != nil {
		_ = m.conn.SetReadDeadline(time.Now()) // interrupts the read
		<-reading
		_ = m.conn.SetReadDeadline(time.Time{})
	}
	return !m.left
}
