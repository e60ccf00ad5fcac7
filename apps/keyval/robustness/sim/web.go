package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// web carries HTTP between clients and nodes. As with TCP, data that was sent before a
// link was cut, or before the sender gave up, arrives when the link is restored.
type web struct {
	mu        sync.Mutex
	listeners map[string]*listener // by address
	cuts      map[[2]string]bool   // from, to
	changed   chan struct{}        // closed when cuts change
	latency   time.Duration
}

func newWeb() *web {
	return &web{
		listeners: make(map[string]*listener), cuts: make(map[[2]string]bool),
		changed: make(chan struct{}), latency: 300 * time.Microsecond,
	}
}

// anyHost matches all hosts, including clients.
const anyHost = "*"

// cut stops or resumes traffic from one host to another.
func (w *web) cut(from, to string, severed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if severed {
		w.cuts[[2]string{from, to}] = true
	} else {
		delete(w.cuts, [2]string{from, to})
	}
	w.wake()
}

// heal restores all links.
func (w *web) heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cuts)
	w.wake()
}

func (w *web) wake() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// pass waits until the link from one host to another is up.
func (w *web) pass(ctx context.Context, from, to string) error {
	for {
		w.mu.Lock()
		cut, changed := w.cuts[[2]string{from, to}] || w.cuts[[2]string{anyHost, to}] || w.cuts[[2]string{from, anyHost}], w.changed
		w.mu.Unlock()
		if !cut {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errRefused = errors.New("connection refused")

// reach connects a host to an address and returns the listener there.
func (w *web) reach(ctx context.Context, from, addr string) (*listener, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	w.mu.Lock()
	l := w.listeners[addr]
	w.mu.Unlock()
	time.Sleep(w.latency)
	err := errRefused
	if l != nil {
		err = errors.Join(w.pass(ctx, from, l.host), w.pass(ctx, l.host, from))
	}
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return l, nil
}

// dialer returns the dial function of a host.
func (w *web) dialer(from string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, addr string) (net.Conn, error) {
		l, err := w.reach(ctx, from, addr)
		if err != nil {
			return nil, err
		}
		near, there := net.Pipe()
		back, far := net.Pipe()
		select {
		case l.accepted <- far:
		case <-l.ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errRefused}
		}
		context.AfterFunc(l.alive, func() { _ = errors.Join(there.Close(), back.Close()) })
		go w.carry(there, back, from, l.host)
		go w.carry(back, there, l.host, from)
		return near, nil
	}
}

// carry copies data from one end of a connection to the other.
func (w *web) carry(from, to net.Conn, sender, receiver string) {
	defer from.Close()
	defer to.Close()
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			time.Sleep(w.latency)
			_ = w.pass(context.Background(), sender, receiver)
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// listen makes a host reachable at addresses, served by h.
func (w *web) listen(host string, h http.Handler, addrs ...string) *listener {
	l := &listener{web: w, host: host, addrs: addrs, handler: h, accepted: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.alive, l.die = context.WithCancel(context.Background())
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, addr := range addrs {
		w.listeners[addr] = l
	}
	return l
}

type listener struct {
	web      *web
	host     string
	addrs    []string
	handler  http.Handler
	accepted chan net.Conn
	ctx      context.Context // canceled when the listener is closed
	cancel   context.CancelFunc

	// alive is canceled when the process ends, which closes every connection. net/http
	// does not close the connections of watches.
	alive context.Context
	die   context.CancelFunc
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.ctx.Done():
		return nil, io.EOF
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.web.mu.Lock()
	defer l.web.mu.Unlock()
	maps.DeleteFunc(l.web.listeners, func(_ string, at *listener) bool { return at == l })
	l.cancel()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return address(l.addrs[0]) }

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// directTransport passes a client's requests straight to the nodes' handlers, bypassing
// net/http, which accounts for most of the cost of HTTP. The requests suffer the same
// faults as those on connections. Streaming requests still use connections.
type directTransport struct {
	*http.Transport
	web  *web
	from string

	mu        sync.Mutex
	connected map[string]*listener // by address
}

// RoundTrip implements http.RoundTripper.
func (t *directTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasPrefix(r.URL.Path, "/watch") || r.URL.Path == "/stream" || r.URL.Path == "/log/base" {
		return t.Transport.RoundTrip(r)
	}
	l, err := t.connect(r.Context(), r.URL.Host)
	if err != nil {
		return nil, err
	}
	a, err := t.ask(l, r)
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.connected, r.URL.Host)
	}
	return a, err
}

func (t *directTransport) connect(ctx context.Context, addr string) (*listener, error) {
	t.mu.Lock()
	l := t.connected[addr]
	t.mu.Unlock()
	if l != nil && l.ctx.Err() == nil {
		return l, nil
	}
	l, err := t.web.reach(ctx, t.from, addr)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.connected[addr] = l
	return l, nil
}

var errReset = errors.New("connection reset by peer")

// ask sends a request and waits for the response, until either end goes away.
func (t *directTransport) ask(l *listener, r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	time.Sleep(t.web.latency)
	a := &recorder{header: make(http.Header)}
	err := t.web.pass(ctx, t.from, l.host)
	if err == nil {
		l.serve(ctx, a, r, t.from)
		time.Sleep(t.web.latency)
		err = t.web.pass(ctx, l.host, t.from)
	} else if l.ctx.Err() == nil {
		go t.arriveLate(l, r.Clone(l.ctx))
	}
	switch {
	case r.Context().Err() != nil:
		return nil, r.Context().Err()
	case err != nil || l.ctx.Err() != nil:
		return nil, errReset
	}
	return &http.Response{
		StatusCode: a.status, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: a.sent, Body: io.NopCloser(&a.body), ContentLength: int64(a.body.Len()), Request: r,
	}, nil
}

// arriveLate serves a request whose sender has given up.
func (t *directTransport) arriveLate(l *listener, r *http.Request) {
	if t.web.pass(l.ctx, t.from, l.host) != nil {
		return
	}
	ctx, leave := context.WithTimeout(l.ctx, t.web.latency) // until the node notices
	defer leave()
	l.serve(ctx, &recorder{header: make(http.Header)}, r, t.from)
}

// serve passes a request to the handler, in the form that a server would.
func (l *listener) serve(ctx context.Context, a *recorder, sent *http.Request, from string) {
	r := sent.WithContext(ctx)
	r.RequestURI, r.RemoteAddr, r.Header = sent.URL.RequestURI(), from, make(http.Header, len(sent.Header))
	for name, values := range sent.Header {
		r.Header[http.CanonicalHeaderKey(name)] = values
	}
	l.handler.ServeHTTP(a, r)
	a.WriteHeader(http.StatusOK)
}

// recorder records a response.
type recorder struct {
	header, sent http.Header
	status       int
	body         bytes.Buffer
}

// Header implements http.ResponseWriter.
func (r *recorder) Header() http.Header { return r.header }

// Write implements http.ResponseWriter.
func (r *recorder) Write(b []byte) (int, error) {
	r.WriteHeader(http.StatusOK)
	return r.body.Write(b)
}

// WriteHeader implements http.ResponseWriter.
func (r *recorder) WriteHeader(status int) {
	if r.sent == nil {
		r.status, r.sent = status, r.header.Clone()
	}
}
