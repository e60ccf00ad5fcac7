package etcdapi

// gRPC's own HTTP/2 transport serves a call for about half of what net/http's costs, but it serves
// nothing else. Over TLS, both negotiate the same protocol, so this file decides for each connection
// which of them gets it.

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http2"

	"github.com/forkbikash/keyval/core/httpapi"
)

// HTTP2Routes makes the decisions about a TLS connection that middleware makes about a request.
type HTTP2Routes struct {
	// Server returns the server for a client, or nil to leave its calls to the middleware, for
	// example because the node is starting or the client lacks a certificate.
	Server func(*tls.ConnectionState) *Server
	// PerRequest reports whether the middleware's decision about a client can change later, or the
	// client is a node. Its connection then stays with net/http. It may be nil.
	PerRequest func(*tls.ConnectionState) bool
	// CertificateUser returns the user that a client's certificate names. It is called for each
	// call that needs it. It is nil if clients have no certificates.
	CertificateUser func(*tls.ConnectionState) (name string, ok bool)
}

// RouteHTTP2 makes web hand TLS connections that come directly from gRPC for Go to the gRPC
// transport of a [Server]. Their calls bypass web's handler. Other clients, which may mix gRPC with
// other requests, stay with net/http. Call it once web is configured, and before it serves.
func RouteHTTP2(web *http.Server, routes HTTP2Routes) {
	route(web, routes.PerRequest, func(c *http2Conn) *Server {
		c.user = routes.CertificateUser
		return routes.Server(&c.state)
	})
}

func route(web *http.Server, perRequest func(*tls.ConnectionState) bool, serverFor func(*http2Conn) *Server) {
	r := &router{perRequest: perRequest, serverFor: serverFor, inner: newInnerServer(web)}
	web.TLSNextProto = map[string]func(*http.Server, *tls.Conn, http.Handler){"h2": r.serve}
	// This returns when the connections have ended, which web's Shutdown and Close see to.
	web.RegisterOnShutdown(func() { _ = r.inner.Shutdown(context.Background()) })
}

// router serves the connections that have negotiated HTTP/2.
type router struct {
	perRequest func(*tls.ConnectionState) bool
	serverFor  func(*http2Conn) *Server
	inner      *http.Server
}

// serve returns when the connection is closed. Until then web counts it toward its limit, waits
// for it in Shutdown, and closes it in Close.
func (r *router) serve(web *http.Server, conn *tls.Conn, h http.Handler) {
	c := newHTTP2Conn(web, conn, h)
	if !adequateForHTTP2(&c.state) {
		refuseInadequate(conn)
		return
	}
	if r.perRequest != nil && r.perRequest(&c.state) {
		r.serveHTTP(c)
		return
	}
	replay, isGRPC, err := sniff(conn, web.ReadHeaderTimeout, web.IdleTimeout)
	if err != nil {
		return
	}
	c.read, c.write = replay, replay
	if isGRPC && httpapi.CheckConnLimit(c.ctx) == nil { // or the handler refuses its calls
		if s := r.serverFor(c); s != nil {
			c.setState(http.StateActive) // a new connection cannot become idle directly
			c.setState(http.StateIdle)
			s.tlsConns.Add(c)
			<-c.closed
			return
		}
		c.refused = true
	}
	r.serveHTTP(c)
}

// adequateForHTTP2 reports whether RFC 9113, section 9.2, allows HTTP/2 on a connection: with
// TLS 1.2, it requires an ephemeral key exchange and an AEAD cipher. Go's default suites include
// others. Neither gRPC's transport nor the inner server can check this, since they do not see TLS.
func adequateForHTTP2(state *tls.ConnectionState) bool {
	if state.Version != tls.VersionTLS12 {
		return state.Version > tls.VersionTLS12
	}
	suite := tls.CipherSuiteName(state.CipherSuite)
	return strings.HasPrefix(suite, "TLS_ECDHE_") && (strings.Contains(suite, "_GCM_") || strings.Contains(suite, "_CHACHA20_"))
}

// refuseInadequate tells a client why its connection is about to be closed.
func refuseInadequate(conn *tls.Conn) {
	reason := "HTTP/2 prohibits the cipher suite " + tls.CipherSuiteName(conn.ConnectionState().CipherSuite) +
		": use TLS 1.3, or ECDHE with GCM or ChaCha20"
	f := http2.NewFramer(conn, nil)
	if conn.SetDeadline(time.Now().Add(time.Second)) == nil && f.WriteSettings() == nil &&
		f.WriteGoAway(0, http2.ErrCodeInadequateSecurity, []byte(reason)) == nil {
		_, _ = io.CopyN(io.Discard, conn, maxHeaderBytes) // closing with unread data would reset the connection
	}
}

func (r *router) serveHTTP(c *http2Conn) {
	l := &singleListener{conn: c}
	_ = r.inner.Serve(l) // returns once it has accepted c, or is shut down
	if l.conn == nil {
		<-c.closed
	}
}

// newInnerServer returns the server for the connections that gRPC does not get. Package net/http
// serves HTTP/2 over TLS only on a *tls.Conn, which cannot replay what was read from it. So this
// server takes the decrypted stream for unencrypted HTTP/2, and passes the requests to web.
func newInnerServer(web *http.Server) *http.Server {
	inner := &http.Server{
		ReadHeaderTimeout: web.ReadHeaderTimeout, ReadTimeout: web.ReadTimeout,
		WriteTimeout: web.WriteTimeout, IdleTimeout: web.IdleTimeout,
		MaxHeaderBytes: web.MaxHeaderBytes, HTTP2: web.HTTP2, ErrorLog: web.ErrorLog,
		Protocols: new(http.Protocols),

		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			c := r.Context().Value(http2ConnKey{}).(*http2Conn)
			r.TLS = &c.state
			c.handler.ServeHTTP(w, r)
		}),
		ConnContext: func(_ context.Context, c net.Conn) context.Context { return c.(*http2Conn).ctx },
		ConnState: func(c net.Conn, state http.ConnState) {
			if state == http.StateActive || state == http.StateIdle { // web reports the others
				c.(*http2Conn).setState(state)
			}
		},
	}
	inner.Protocols.SetUnencryptedHTTP2(true)
	return inner
}

// singleListener accepts one connection, and is then closed.
type singleListener struct{ conn net.Conn }

// Accept implements net.Listener.
func (l *singleListener) Accept() (net.Conn, error) {
	c := l.conn
	if c == nil {
		return nil, net.ErrClosed
	}
	l.conn = nil
	return c, nil
}

// Close implements net.Listener.
func (*singleListener) Close() error { return nil }

// Addr implements net.Listener.
func (*singleListener) Addr() net.Addr { return &net.TCPAddr{} }

// http2Conn is a TLS connection that has negotiated HTTP/2.
type http2Conn struct {
	replayConn
	web     *http.Server
	handler http.Handler    // web's
	ctx     context.Context // web's for this connection, with the value of http2ConnKey
	state   tls.ConnectionState
	closed  chan struct{}
	refused bool // it is from gRPC for Go, but no server would take it

	write      io.Writer
	remoteAddr string
	user       func(*tls.ConnectionState) (name string, ok bool) // see HTTP2Routes; may be nil

	mu    sync.Mutex
	calls int // in flight on gRPC's transport
}

type http2ConnKey struct{}

func newHTTP2Conn(web *http.Server, conn *tls.Conn, h http.Handler) *http2Conn {
	c := &http2Conn{web: web, handler: h, state: conn.ConnectionState(), closed: make(chan struct{})}
	c.replayConn = replayConn{Conn: conn, read: conn, free: sync.OnceFunc(func() { close(c.closed) })}
	c.write, c.remoteAddr = conn, conn.RemoteAddr().String()
	ctx := context.Background()
	if base, ok := h.(interface{ BaseContext() context.Context }); ok { // as net/http passes it
		ctx = base.BaseContext()
	}
	c.ctx = context.WithValue(ctx, http2ConnKey{}, c)
	return c
}

// Write implements net.Conn.
func (c *http2Conn) Write(p []byte) (int, error) { return c.write.Write(p) }

// setState tells web whether the connection is idle. At its limit, web closes idle connections.
func (c *http2Conn) setState(state http.ConnState) {
	if c.web.ConnState != nil {
		c.web.ConnState(c.Conn, state)
	}
}

// addCalls counts calls that begin or end.
func (c *http2Conn) addCalls(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == 0 {
		c.setState(http.StateActive)
	}
	if c.calls += n; c.calls == 0 {
		c.setState(http.StateIdle)
	}
}

// wasRefused reports whether gRPC's transport would have the connection of r if a server had taken
// it. None does while the node starts.
func wasRefused(r *http.Request) bool {
	c, _ := r.Context().Value(http2ConnKey{}).(*http2Conn)
	return c != nil && c.refused
}
