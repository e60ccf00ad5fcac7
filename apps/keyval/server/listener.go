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

// listenAt listens at all of addrs, and accepts what comes in at any.
func listenAt(ctx context.Context, addrs ...string) (net.Listener, error) {
	s := &several{arrived: make(chan arrival), closed: make(chan struct{})}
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

// listenError is an error of the system about one address of several.
type listenError struct {
	addr string
	error
}

// Unwrap returns the system's error.
func (e *listenError) Unwrap() error { return e.error }

// several is some listeners that are served as one.
type several struct {
	all       []net.Listener
	arrived   chan arrival
	closing   sync.Once
	closed    chan struct{}
	accepting sync.WaitGroup
}

type arrival struct {
	conn net.Conn
	err  error
}

func (s *several) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		select {
		case s.arrived <- arrival{c, err}:
		case <-s.closed:
			if err == nil {
				_ = c.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (s *several) Accept() (net.Conn, error) {
	select {
	case a := <-s.arrived:
		return a.conn, a.err
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Addr is that of the first.
func (s *several) Addr() net.Addr { return s.all[0].Addr() }

// Close implements net.Listener.
func (s *several) Close() error {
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
	// beginLimit is how long a connection may take to begin, where that has to be awaited.
	beginLimit = 10 * time.Second

	// maxBeginning bounds how many are awaited at a time.
	maxBeginning = 1024
)

// door accepts HTTP as it is wanted at the moment: in plain text, with TLS, or both.
type door struct {
	net.Listener
	steps *steps
	node  string

	// Where both are taken, the first byte of a connection tells them apart. Nobody else
	// waits for it: such connections are served by way of sorted.
	sorted  *sortedConns
	waiting chan struct{}

	mu    sync.Mutex
	plain map[net.Conn]struct{} // connections
}

func newDoor(l net.Listener, w *steps, node string) *door {
	d := &door{Listener: l, steps: w, node: node, waiting: make(chan struct{}, maxBeginning), plain: make(map[net.Conn]struct{})}
	d.sorted = &sortedConns{all: make(chan net.Conn), addr: l.Addr()}
	d.sorted.ctx, d.sorted.stop = context.WithCancel(context.Background())
	return d
}

// Accept implements net.Listener.
func (d *door) Accept() (net.Conn, error) {
	for {
		c, err := d.Listener.Accept()
		if err != nil {
			return nil, err
		}
		switch d.steps.now() {
		case pb.Encryption_ENCRYPTION_UNSPECIFIED:
			return d.inPlain(c, nil), nil
		case pb.Encryption_ENCRYPTION_REQUIRED:
			return tls.Server(&beginning{Conn: c, node: d.node}, d.steps.settings()), nil
		}
		select {
		case d.waiting <- struct{}{}:
			go d.sort(c)
		default:
			_ = c.Close()
		}
	}
}

// sort waits for the first byte of a connection.
func (d *door) sort(c net.Conn) {
	defer func() { <-d.waiting }()
	stop := context.AfterFunc(d.sorted.ctx, func() { _ = c.Close() })
	defer stop()
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(beginLimit))
	if n, _ := c.Read(first); n == 0 {
		_ = c.Close()
		return
	}
	_ = c.SetReadDeadline(time.Time{})
	const handshake = 0x16 // how TLS begins, and HTTP does not
	if first[0] == handshake {
		c = tls.Server(&begun{Conn: c, first: first}, d.steps.settings())
	} else {
		c = d.inPlain(c, first)
	}
	select {
	case d.sorted.all <- c:
	case <-d.sorted.ctx.Done():
		_ = c.Close()
	}
}

// inPlain returns c for a server in plain text, and remembers it until it is closed.
func (d *door) inPlain(c net.Conn, first []byte) net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.plain[c] = struct{}{}
	return httpapi.PlainConn(c, first, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.plain, c)
	})
}

// closePlain cuts all connections in plain text.
func (d *door) closePlain() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.plain {
		_ = c.Close()
	}
	clear(d.plain)
}

// begun is a connection of which something was read that others are to read.
type begun struct {
	net.Conn
	first []byte
}

// Read implements net.Conn.
func (b *begun) Read(p []byte) (int, error) {
	if len(b.first) == 0 {
		return b.Conn.Read(p)
	}
	n := copy(p, b.first)
	b.first = b.first[n:]
	return n, nil
}

// sortedConns is a listener for connections that another has accepted.
type sortedConns struct {
	all  chan net.Conn
	addr net.Addr
	ctx  context.Context
	stop context.CancelFunc
}

// Accept implements net.Listener.
func (l *sortedConns) Accept() (net.Conn, error) {
	select {
	case c := <-l.all:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *sortedConns) Close() error {
	l.stop()
	return nil
}

// Addr implements net.Listener.
func (l *sortedConns) Addr() net.Addr { return l.addr }

// insistOnTLS refuses what comes on connections that were opened before plain text was.
func (w *steps) insistOnTLS(next http.Handler) http.Handler {
	return http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && w.now() == pb.Encryption_ENCRYPTION_REQUIRED {
			rw.Header().Set("Connection", "close")
			refuseWith(rw, w.s.id.nodeID, httpsRequired(r.Host))
			return
		}
		next.ServeHTTP(rw, r)
	})
}

// encrypted has all connections of l encrypted. Whoever asks in plain HTTP is told how to ask.
func (s *server) encrypted(l net.Listener) net.Listener {
	return tlsListener{l, s.https.Server(), s.id.nodeID}
}

type tlsListener struct {
	net.Listener
	conf *tls.Config
	node string
}

// Accept returns a *tls.Conn, by which net/http knows that it speaks HTTPS.
func (l tlsListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tls.Server(&beginning{Conn: c, node: l.node}, l.conf), nil
}

// beginning looks at the first bytes of a connection.
type beginning struct {
	net.Conn
	node string
	seen bool
}

var errPlainHTTP = errors.New("the client sent plain HTTP")

// Read implements net.Conn. TLS begins with a byte that is no letter.
func (c *beginning) Read(p []byte) (int, error) {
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

// httpsRequired is the answer to a request in plain HTTP for a host.
func httpsRequired(host string) api.Problem {
	url := "URL"
	if plainHost.MatchString(host) {
		url = "https://" + host
	}
	return api.Problem{
		Type: "about:blank", Title: http.StatusText(http.StatusBadRequest), Status: http.StatusBadRequest, Code: "https_required",
		Detail: "this node requires HTTPS: log in with keyval login " + url + ", or write https:// before its address and trust its authority (-ca, curl --cacert); " +
			"a joining node needs -join-token-file, or -http-cert and -http-key if the cluster has certificates from elsewhere",
	}
}

// explain answers in plain HTTP, and waits a moment until the client has read it: a
// connection that is closed with something unread takes the answer with it.
func (c *beginning) explain(host string) {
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

// handshakeLog says less of clients that do not get to ask anything: many only look
// whether the port is open.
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

// refuseWith answers for a node with a problem.
func refuseWith(w http.ResponseWriter, node string, p api.Problem) {
	w.Header().Set(api.HeaderNode, node)
	answer(w, p.Status, api.ProblemType, p)
}
