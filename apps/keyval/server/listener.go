package server

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
)

// listenAt returns one listener that accepts connections on all of addrs.
func listenAt(ctx context.Context, addrs ...string) (net.Listener, error) {
	s := &multiListener{arrived: make(chan acceptResult), closed: make(chan struct{})}
	for _, addr := range addrs {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err != nil {
			return nil, errors.Join(&listenError{addr, err}, s.Close())
		}
		s.all = append(s.all, l)
	}
	if len(s.all) == 1 {
		return s.all[0], nil
	}
	for _, l := range s.all {
		s.accepting.Go(func() { s.accept(l) })
	}
	return s, nil
}

// listenError is a system error together with the address that caused it.
type listenError struct {
	addr string
	error
}

// Unwrap returns the system's error.
func (e *listenError) Unwrap() error { return e.error }

// multiListener combines several listeners into one.
type multiListener struct {
	all       []net.Listener
	arrived   chan acceptResult
	closing   sync.Once
	closed    chan struct{}
	accepting sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func (s *multiListener) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		select {
		case s.arrived <- acceptResult{c, err}:
		case <-s.closed:
			if err == nil {
				_ = c.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (s *multiListener) Accept() (net.Conn, error) {
	select {
	case a := <-s.arrived:
		return a.conn, a.err
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns the address of the first listener.
func (s *multiListener) Addr() net.Addr { return s.all[0].Addr() }

// Close implements net.Listener.
func (s *multiListener) Close() error {
	err := net.ErrClosed
	s.closing.Do(func() {
		close(s.closed)
		errs := make([]error, len(s.all))
		for i, l := range s.all {
			errs[i] = l.Close()
		}
		s.accepting.Wait()
		err = errors.Join(errs...)
	})
	return err
}

const (
	// firstByteTimeout limits the wait for a connection's first byte, when that byte is needed.
	firstByteTimeout = 10 * time.Second

	// maxPendingConns limits how many connections may be waiting for their first byte.
	maxPendingConns = 1024
)

// modeListener accepts HTTP connections as the current step requires: plaintext, TLS or both.
type modeListener struct {
	net.Listener
	steps *steps
	node  string

	// When both are accepted, the first byte tells them apart. So that Accept never waits for that
	// byte, such connections are delivered through sorted.
	sorted  *connQueue
	waiting chan struct{}

	mu    sync.Mutex
	plain map[net.Conn]struct{} // open plaintext connections
}

func newModeListener(l net.Listener, w *steps, node string) *modeListener {
	d := &modeListener{Listener: l, steps: w, node: node, waiting: make(chan struct{}, maxPendingConns), plain: make(map[net.Conn]struct{})}
	d.sorted = &connQueue{all: make(chan net.Conn), addr: l.Addr()}
	d.sorted.ctx, d.sorted.stop = context.WithCancel(context.Background())
	return d
}

// Accept implements net.Listener.
func (d *modeListener) Accept() (net.Conn, error) {
	for {
		c, err := d.Listener.Accept()
		if err != nil {
			return nil, err
		}
		switch d.steps.now() {
		case pb.Encryption_ENCRYPTION_UNSPECIFIED:
			return d.inPlain(c, nil), nil
		case pb.Encryption_ENCRYPTION_REQUIRED:
			return tls.Server(&sniffConn{Conn: c, node: d.node}, d.steps.settings()), nil
		}
		select {
		case d.waiting <- struct{}{}:
			go d.sort(c)
		default:
			_ = c.Close()
		}
	}
}

// sort waits for the first byte of c, and queues it as a TLS or a plaintext connection.
func (d *modeListener) sort(c net.Conn) {
	defer func() { <-d.waiting }()
	stop := context.AfterFunc(d.sorted.ctx, func() { _ = c.Close() })
	defer stop()
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	if n, _ := c.Read(first); n == 0 {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	const handshake = 0x16 // the first byte of TLS, and never of HTTP
	if first[0] == handshake {
		c = tls.Server(&prefixConn{Conn: c, first: first}, d.steps.settings())
	} else {
		c = d.inPlain(c, first)
	}
	select {
	case d.sorted.all <- c:
	case <-d.sorted.ctx.Done():
		_ = c.Close()
	}
}

// inPlain wraps c for a plaintext server, and tracks it until it is closed.
func (d *modeListener) inPlain(c net.Conn, first []byte) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plain[c] = struct{}{}
	return httpapi.PlainConn(c, first, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.plain, c)
	})
}

// closePlain closes all plaintext connections.
func (d *modeListener) closePlain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.plain {
		_ = c.Close()
	}
	clear(d.plain)
}

// prefixConn is a connection that replays bytes that were already read from it.
type prefixConn struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (b *prefixConn) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// connQueue is a listener for connections that another listener has accepted.
type connQueue struct {
	all  chan net.Conn
	addr net.Addr
	ctx  context.Context
	stop context.CancelFunc
}

// Accept implements net.Listener.
func (l *connQueue) Accept() (net.Conn, error) {
	select {
	case c := <-l.all:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *connQueue) Close() error {
	l.stop()
	return nil
}

// Addr implements net.Listener.
func (l *connQueue) Addr() net.Addr { return l.addr }

// requireTLS is middleware that rejects requests on plaintext connections that were opened before
// TLS became required.
func (w *steps) requireTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && w.now() == pb.Encryption_ENCRYPTION_REQUIRED {
			rw.Header().Set("Connection", "close")
			writeProblem(rw, w.s.id.nodeID, httpsRequired(r.Host))
			return
		}
		next.ServeHTTP(rw, r)
	})
}

// encrypted wraps l in TLS. A client that sends plain HTTP gets an error that explains what to do.
func (s *server) encrypted(l net.Listener) net.Listener {
	return tlsListener{l, s.https.Server(), s.id.nodeID}
}

type tlsListener struct {
	net.Listener
	conf *tls.Config
	node string
}

// Accept returns a *tls.Conn, which is how net/http recognizes HTTPS.
func (l tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(&sniffConn{Conn: c, node: l.node}, l.conf), nil
}

// sniffConn detects plain HTTP from the first bytes of a connection.
type sniffConn struct {
	net.Conn
	node string
	seen bool
}

var errPlainHTTP = errors.New("the client sent plain HTTP")

// Read implements net.Conn. HTTP begins with a letter, and TLS does not.
func (c *sniffConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.seen || n == 0 {
		return n, err
	}
	c.seen = true
	if p[0] < 'A' || p[0] > 'Z' {
		return n, err
	}
	host := c.LocalAddr().String()
	if m := hostHeader.FindSubmatch(p[:n]); m != nil {
		host = string(m[1])
	}
	c.explain(host)
	return 0, errPlainHTTP
}

// plainHost matches a host that is safe to paste into a shell, and hostHeader finds one in a request.
var (
	plainHost  = regexp.MustCompile(`^[\w.:\[\]-]{1,260}$`)
	hostHeader = regexp.MustCompile(`(?i)\nHost: *(\S+)\r\n`)
)

// httpsRequired returns the error for a plain HTTP request to host.
func httpsRequired(host string) api.Problem {
	url := "URL"
	if plainHost.MatchString(host) {
		url = "https://" + host
	}
	return *newProblem(http.StatusBadRequest, "https_required",
		"this node requires HTTPS: log in with keyval login "+url+", or put https:// before its address and trust its authority (-ca, curl --cacert); "+
			"a joining node needs -join-token-file, or -http-cert and -http-key if the cluster has certificates from elsewhere")
}

// explain responds in plain HTTP, then drains the connection briefly: closing it with unread data
// would reset it, and the client would lose the response.
func (c *sniffConn) explain(host string) {
	body, err := json.Marshal(httpsRequired(host))
	if err != nil {
		return
	}
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, err = fmt.Fprintf(c.Conn, "HTTP/1.1 400 Bad Request\r\n%s: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		api.HeaderNode, c.node, api.ProblemType, len(body), body)
	if half, ok := c.Conn.(*net.TCPConn); ok && err == nil && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, 1<<20)
	}
}

// handshakeLog lowers the level of TLS handshake errors, many of which come from port checks.
type handshakeLog struct{ slog.Handler }

// Handle implements slog.Handler.
func (h handshakeLog) Handle(ctx context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "TLS handshake error") {
		r.Level = slog.LevelInfo
		if strings.HasSuffix(r.Message, "EOF") || strings.HasSuffix(r.Message, "connection reset by peer") {
			r.Level = slog.LevelDebug
		}
		if !h.Enabled(ctx, r.Level) {
			return nil
		}
	}
	return h.Handler.Handle(ctx, r)
}

// writeProblem writes p as the response of the given node.
func writeProblem(w http.ResponseWriter, node string, p api.Problem) {
	w.Header().Set(api.HeaderNode, node)
	writeJSON(w, p.Status, api.ProblemType, p)
}
