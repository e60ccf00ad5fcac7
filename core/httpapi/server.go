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
	readTimeout       = time.Minute // a body of 4 MiB over a slow line

	idleTimeout = 3 * time.Minute

	// A key of 4 KiB, each byte escaped, and room for a browser's headers.
	maxHeaderBytes = 64 << 10

	answerMargin = 10 * time.Second // to write an answer once it is known

	// mostStreams is how many requests a connection of HTTP/2 carries at a time. Further ones wait, and
	// watches and locks may keep them waiting for ever: 250, as net/http has it, are too few.
	mostStreams = 10_000
)

// NewServer returns a server for h, which is a [Handler] or leads to one, with
// every timeout set, so that slow or silent clients cannot hold connections
// forever. Calls that take longer move their own deadlines. Its Shutdown waits
// for requests, and not for connections that never sent one. Of o it uses
// RequestTimeout, MaxConns and Logger.
func NewServer(h http.Handler, o Options) *http.Server {
	o = o.withDefaults()
	unused := &silent{conns: make(map[net.Conn]struct{})}
	all := newConnections(o.MaxConns)
	s := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      readTimeout + o.RequestTimeout + answerMargin,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		HTTP2:             &http.HTTP2Config{MaxConcurrentStreams: mostStreams},
		ErrorLog:          slog.NewLogLogger(o.Logger.Handler(), slog.LevelWarn),
		ConnContext:       all.enter,
		ConnState: func(c net.Conn, state http.ConnState) {
			all.note(c, state)
			unused.note(c, state)
		},
	}
	s.RegisterOnShutdown(unused.close)
	return s
}

// allowTime lets a request's answer come after d, whatever the server's
// WriteTimeout. No read deadline is left by then: net/http lifts it once the
// body is read.
func allowTime(w *answer, d time.Duration) {
	// A writer without deadlines, as in tests, needs none moved.
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(d + answerMargin))
}

// connections are a server's. Each takes a file descriptor of the process, which needs
// some for its log and for the other nodes. So there are no more than a limit: whoever
// comes then takes the place of the one that is idle for longest. Where none is idle, he is
// told that the node is busy, unless he is another node.
type connections struct {
	most int // 0 for any number

	mu   sync.Mutex
	open map[net.Conn]*connection
	idle *list.List // of connections, the one that is idle for longest first
}

// connection is what requests know of theirs.
type connection struct {
	net.Conn
	all  *connections
	over bool          // there was no room for it
	idle *list.Element // nil while it serves a request
	kept bool          // whoever takes it over calls closed

	// What a handler does with it, which may take longer than the request: behind
	// http.TimeoutHandler it does.
	mu      sync.Mutex
	asking  *question
	leaving *leaving
}

// connOf is the key of a connection in the contexts of its requests.
type connOf struct{}

func newConnections(most int) *connections {
	return &connections{most: most, open: make(map[net.Conn]*connection), idle: list.New()}
}

// connIn is nil where the context of a request ends for good reason alone: in HTTP/2, on
// a stream of operations, and without [NewServer].
func connIn(r *http.Request) *connection {
	c, _ := r.Context().Value(connOf{}).(*connection)
	if r.ProtoMajor != 1 {
		return nil
	}
	return c
}

func withoutConn(ctx context.Context) context.Context {
	return context.WithValue(ctx, connOf{}, (*connection)(nil))
}

// enter is a server's ConnContext hook, which comes first.
func (cs *connections) enter(ctx context.Context, conn net.Conn) context.Context {
	c := &connection{Conn: conn, all: cs}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.most > 0 && len(cs.open) >= cs.most && !cs.makeRoom() {
		c.over = true
		if len(cs.open) >= cs.most+cs.most/8 { // not even for an answer
			_ = conn.Close()
		}
	}
	cs.open[conn] = c
	return context.WithValue(ctx, connOf{}, c)
}

// makeRoom closes the connection that is idle for longest, if there is one.
func (cs *connections) makeRoom() bool {
	oldest := cs.idle.Front()
	if oldest == nil {
		return false
	}
	c := oldest.Value.(*connection)
	cs.forget(c)
	_ = c.Close() // its client connects again when it needs to
	return true
}

// note is a server's ConnState hook.
func (cs *connections) note(conn net.Conn, state http.ConnState) {
	c := cs.change(conn, state)
	if c != nil && (state == http.StateIdle || state == http.StateHijacked) {
		c.endRequest(state == http.StateHijacked)
	}
}

func (cs *connections) change(conn net.Conn, state http.ConnState) *connection {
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
		cs.busy(c)
	case http.StateHijacked, http.StateClosed:
		if cs.busy(c); !c.kept {
			cs.forget(c)
		}
	}
	return c
}

// endRequest ends what a handler still does with the connection.
func (c *connection) endRequest(taken bool) {
	c.mu.Lock()
	asking, leaving := c.asking, c.leaving
	c.asking, c.leaving = nil, nil
	c.mu.Unlock()
	if asking != nil {
		asking.end()
	}
	if leaving != nil {
		leaving.stop()
	}
	if lazy := c.lazy(); lazy != nil {
		lazy.endRequest(taken)
	}
}

func (cs *connections) busy(c *connection) {
	if c.idle != nil {
		cs.idle.Remove(c.idle)
		c.idle = nil
	}
}

func (cs *connections) forget(c *connection) {
	cs.busy(c)
	delete(cs.open, c.Conn)
}

// keep says whether a connection that is taken over from the server holds its place until
// closed is called. Nobody tells of others when they are closed.
func (c *connection) keep(kept bool) {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.kept = kept
}

// KeepPlace has the connection of r go on to count among those of its server when another API takes it
// over, until free is called. The error says that there is no room for it.
func KeepPlace(r *http.Request) (free func(), err error) {
	c, _ := r.Context().Value(connOf{}).(*connection)
	switch {
	case c == nil: // the server is not one of ours
		return func() {}, nil
	case c.over:
		return nil, errors.New("the node has reached its connection limit and no connection is idle: try again soon or ask another node")
	}
	c.keep(true)
	return c.closed, nil
}

// closed is called for a connection that was kept.
func (c *connection) closed() {
	c.all.mu.Lock()
	defer c.all.mu.Unlock()
	c.all.forget(c)
}

// checkRoom refuses a request for whose connection there is no room. Whoever asks how the
// node is gets an answer, and so do other nodes.
func (h *Handler) checkRoom(r *http.Request, res *resource) error {
	// With HTTP/2, too.
	if c, _ := r.Context().Value(connOf{}).(*connection); c == nil || !c.over || res.anyQuery ||
		forwarded(r) && (!h.rules().Enforced() || h.isPeer(r)) {
		return nil
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: codeBusy, retry: true, closing: true,
		detail: "the node has reached its connection limit and no connection is idle; nothing was changed, try again soon or ask another node",
	}
}

// silent are a server's connections on which nothing was ever sent, such as a
// client's spare ones. Shutdown takes each for a request that is about to come
// until it is five seconds old, and a node that stops would wait for them.
type silent struct {
	mu      sync.Mutex
	conns   map[net.Conn]struct{}
	closing bool
}

// note is a server's ConnState hook.
func (s *silent) note(c net.Conn, state http.ConnState) {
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

// close cuts them. No request was begun on any.
func (s *silent) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closing = true
	for c := range s.conns {
		_ = c.Close()
	}
}
