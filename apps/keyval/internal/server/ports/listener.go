package ports

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
)

// Listen returns one listener that accepts connections on all of addrs. Its error wraps a
// [ListenError].
func Listen(ctx context.Context, addrs ...string) (net.Listener, error) {
	m := &multiListener{arrived: make(chan acceptResult), closed: make(chan struct{})}
	for _, addr := range addrs {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
		if err != nil {
			return nil, errors.Join(&ListenError{addr, err}, m.Close())
		}
		m.all = append(m.all, l)
	}
	if len(m.all) == 1 {
		return m.all[0], nil
	}
	for _, l := range m.all {
		m.accepting.Go(func() { m.accept(l) })
	}
	return m, nil
}

// ListenError is a system error together with the address that caused it.
type ListenError struct {
	Addr string
	error
}

// Unwrap returns the system's error.
func (e *ListenError) Unwrap() error { return e.error }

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

func (m *multiListener) accept(l net.Listener) {
	for {
		c, err := l.Accept()
		select {
		case m.arrived <- acceptResult{c, err}:
		case <-m.closed:
			if err == nil {
				_ = c.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (m *multiListener) Accept() (net.Conn, error) {
	select {
	case a := <-m.arrived:
		return a.conn, a.err
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns the address of the first listener.
func (m *multiListener) Addr() net.Addr { return m.all[0].Addr() }

// Close implements net.Listener.
func (m *multiListener) Close() error {
	err := net.ErrClosed
	m.closing.Do(func() {
		close(m.closed)
		errs := make([]error, len(m.all))
		for i, l := range m.all {
			errs[i] = l.Close()
		}
		m.accepting.Wait()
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

// modeListener accepts HTTP connections as the current mode requires: plaintext, TLS or both.
type modeListener struct {
	net.Listener
	port func() port
	node string

	// When both are accepted, the first byte tells them apart. So that Accept never waits for that
	// byte, such connections are delivered through sorted.
	sorted  *connqueue.Listener
	waiting chan struct{}

	mu    sync.Mutex
	plain map[net.Conn]struct{} // open plaintext connections

	encrypted sync.Map // the open *tls.Conn that were accepted while TLS was required
}

func newModeListener(inner net.Listener, node string, current func() port) *modeListener {
	l := &modeListener{Listener: inner, port: current, node: node, waiting: make(chan struct{}, maxPendingConns), plain: make(map[net.Conn]struct{})}
	l.sorted = connqueue.New(inner.Addr())
	return l
}

// Accept implements net.Listener.
func (l *modeListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		p := l.port()
		switch p.step {
		case plain:
			return l.inPlain(c, nil), nil
		case required:
			return l.inTLS(c, p.conf), nil
		}
		select {
		case l.waiting <- struct{}{}:
			go l.sort(c, p.conf)
		default:
			_ = c.Close()
		}
	}
}

// sort waits for the first byte of c, and queues it as a TLS or a plaintext connection.
func (l *modeListener) sort(c net.Conn, conf *tls.Config) {
	defer func() { <-l.waiting }()
	stop := context.AfterFunc(l.sorted.Context(), func() { _ = c.Close() })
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
		c = tls.Server(&prefixConn{Conn: c, first: first}, conf)
	} else {
		c = l.inPlain(c, first)
	}
	l.sorted.Add(c)
}

// inPlain wraps c for a plaintext server, and tracks it until it is closed.
func (l *modeListener) inPlain(c net.Conn, first []byte) net.Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.plain[c] = struct{}{}
	return httpapi.PlainConn(c, first, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.plain, c)
	})
}

// closePlain closes all plaintext connections.
func (l *modeListener) closePlain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for c := range l.plain {
		_ = c.Close()
	}
	clear(l.plain)
}

// inTLS returns the server's side of TLS on c, and tracks it until it is closed.
func (l *modeListener) inTLS(c net.Conn, conf *tls.Config) net.Conn {
	inner := &sniffConn{Conn: c, node: l.node}
	outer := tls.Server(inner, conf)
	inner.closed = func() { l.encrypted.Delete(outer) }
	l.encrypted.Store(outer, nil)
	return outer
}

// closeTLS closes the connections from inTLS that match, each once its handshake is over.
func (l *modeListener) closeTLS(match func(*tls.ConnectionState) bool) {
	for key := range l.encrypted.Range {
		go func(c *tls.Conn) {
			if state := c.ConnectionState(); match(&state) {
				_ = c.NetConn().Close() // a client that does not read would delay an alert
			}
		}(key.(*tls.Conn))
	}
}

// unencryptedListener serves plain HTTP beside a port that requires TLS.
type unencryptedListener struct{ net.Listener }

// unencryptedKey is the context key that marks the requests of an unencryptedListener.
type unencryptedKey struct{}

// withUnencrypted is the BaseContext hook that sets unencryptedKey.
func withUnencrypted(l net.Listener) context.Context {
	if _, is := l.(unencryptedListener); is {
		return context.WithValue(context.Background(), unencryptedKey{}, true)
	}
	return context.Background()
}

// prefixConn is a connection that replays bytes that were already read from it.
type prefixConn struct {
	net.Conn
	first []byte
}

// NetConn lets package httpapi find the socket.
func (c *prefixConn) NetConn() net.Conn { return c.Conn }

// Read implements net.Conn.
func (c *prefixConn) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

// sniffConn detects plain HTTP from the first bytes of a connection, and tells the client what to do.
type sniffConn struct {
	net.Conn
	node   string
	seen   bool
	closed func()
	expiry expiryTimer
}

// NetConn lets package httpapi find the socket.
func (c *sniffConn) NetConn() net.Conn { return c.Conn }

// Close implements net.Conn.
func (c *sniffConn) Close() error {
	c.expiry.stop()
	c.closed()
	return c.Conn.Close()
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
	c.explain(p[:n])
	return 0, errPlainHTTP
}

// plainHost matches a host that is safe to paste into a shell.
var plainHost = lazyregexp.New(`^[\w.:\[\]-]{1,260}$`)

// httpsRequired returns the error for a plain HTTP request to host.
func httpsRequired(host string) *api.Problem {
	address := "URL"
	if plainHost().MatchString(host) {
		address = "https://" + host
	}
	return reply.NewProblem(http.StatusBadRequest, api.CodeHTTPSRequired,
		"this node requires HTTPS: log in with keyval login "+address+", or put https:// before its address and trust its authority (-ca, curl --cacert); "+
			"a joining node needs -join-token-file, or -http-cert and -http-key if the cluster has certificates from elsewhere")
}

const htmlType = "text/html; charset=utf-8"

// httpsPage returns the error for a browser that has opened r over plain HTTP, or nil for other clients. It
// has a link, because a redirect would loop behind a proxy that still forwards plain HTTP. Only the browser
// knows the fragment, in which the web page has its view and key.
func httpsPage(r *http.Request) []byte {
	if !strings.Contains(r.Header.Get("Accept"), "text/html") || !plainHost().MatchString(r.Host) {
		return nil
	}
	secure := url.URL{Scheme: "https", Host: r.Host, Path: r.URL.Path, RawQuery: r.URL.RawQuery}
	return fmt.Appendf(nil, `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>keyval</title>
<main>
<h1>This node requires HTTPS</h1>
<p>Continue at <a href="%[1]s">%[1]s</a>.</p>
<p>If your browser warns about the certificate, import the cluster's CA. That is usually <code>security/ca.crt</code>, in a node's data directory.</p>
</main>
<script>
const link = document.querySelector('a')
onhashchange = () => { link.hash = location.hash; link.textContent = link.href }
onhashchange()
</script>
`, html.EscapeString(secure.String()))
}

// explain responds in plain HTTP to the request that begins with head. It then drains the connection briefly:
// closing it with unread data would reset it, and the client would lose the response.
func (c *sniffConn) explain(head []byte) {
	const maxHeader = 64 << 10
	_ = c.SetDeadline(time.Now().Add(time.Second))
	r, err := http.ReadRequest(bufio.NewReader(io.MultiReader(bytes.NewReader(head), io.LimitReader(c.Conn, maxHeader))))
	if err != nil {
		r = new(http.Request)
	}
	kind, body := htmlType, httpsPage(r)
	if body == nil {
		kind = api.ProblemType
		if body, err = json.Marshal(httpsRequired(cmp.Or(r.Host, c.LocalAddr().String()))); err != nil {
			return
		}
	}
	_ = c.SetDeadline(time.Now().Add(time.Second))
	_, err = fmt.Fprintf(c.Conn, "HTTP/1.1 400 Bad Request\r\n%s: %s\r\nContent-Type: %s\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		api.HeaderNode, c.node, kind, len(body), body)
	if half, ok := c.Conn.(*net.TCPConn); ok && err == nil && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c.Conn, 1<<20)
	}
}
