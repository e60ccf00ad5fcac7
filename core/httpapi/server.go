package httpapi

import (
	"container/list"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"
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
	kept      bool          // the handler that hijacks it calls closed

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
		if cs.markBusy(c); !c.kept {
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

// keep sets whether a hijacked connection counts toward the limit until closed is called. The
// server does not report when a hijacked connection is closed.
func (c *connection) keep(kept bool) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.kept = kept
}

// KeepPlace keeps the connection of r counted toward its server's limit after another API hijacks
// it, until free is called. It returns an error if the connection is over the limit.
func KeepPlace(r *http.Request) (free func(), err error) {
	c, _ := r.Context().Value(connKey{}).(*connection)
	switch {
	case c == nil: // the server is not from NewServer
		return func() {}, nil
	case c.overLimit:
		return nil, errors.New("the node has reached its connection limit and no connection is idle: try again soon or ask another node")
	}
	c.keep(true)
	return c.closed, nil
}

// closed is called for a connection that was kept.
func (c *connection) closed() {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.all.remove(c)
}

// checkConnLimit refuses a request whose connection is over the limit. Health checks, metrics and
// other nodes are exempt.
func (h *Handler) checkConnLimit(r *http.Request, res *resource) error {
	// Unlike requestConn, this covers HTTP/2.
	if c, _ := r.Context().Value(connKey{}).(*connection); c == nil || !c.overLimit || res.anyQuery ||
		forwarded(r) && (!h.rules().Enforced() || h.isPeer(r)) {
		return nil
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: codeBusy, retry: true, closing: true,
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
