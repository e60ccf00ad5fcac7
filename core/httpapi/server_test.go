package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func TestServerHasTimeouts(t *testing.T) {
	h := newHandler(newFake("n1"), testOptions{RequestTimeout: 20 * time.Second})
	s := NewServer(h, h.opts)
	if s.ReadHeaderTimeout <= 0 || s.ReadTimeout <= 0 || s.IdleTimeout <= 0 || s.MaxHeaderBytes < 3*h.node.Limits().Key {
		t.Errorf("got %+v", s)
	}
	if s.WriteTimeout < s.ReadTimeout+h.opts.RequestTimeout {
		t.Errorf("WriteTimeout %v cuts off a write whose body took ReadTimeout", s.WriteTimeout)
	}
}

// A join, even when forwarded, may outlast the server's timeouts: neither its response nor its
// context is cut off.
func TestJoinOutlastsServerTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newFake("n1")
		ls := serveInBubble(t, newHandler(leader, testOptions{}))
		fs := serveInBubble(t, newHandler(newFake("n2").follow(&node.Peer{ID: "n1", HTTPAddr: "n1"}), testOptions{Dial: ls.dial}))
		leader.join = func(ctx context.Context, _ node.JoinRequest) (node.JoinResult, error) {
			select {
			case <-time.After(3 * impatience):
				return node.JoinResult{ClusterID: "c1", Role: node.RoleVoter}, nil
			case <-ctx.Done():
				return node.JoinResult{}, ctx.Err()
			}
		}
		client := http.Client{Transport: &http.Transport{DialContext: fs.dial, DisableKeepAlives: true}}
		resp, err := client.Post("http://n2/join", "", strings.NewReader(`{"id":"n3","addr":"h:1"}`))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close() //nolint:errcheck // only its status counts
		if resp.StatusCode != http.StatusOK {
			t.Errorf("got %s", resp.Status)
		}
	})
}

// impatience is how long a bubbleServer waits for a request, and half of what it
// takes to answer it.
const impatience = time.Second

// bubbleServer is a server in a bubble of virtual time.
type bubbleServer struct {
	*http.Server
	listen *pipeListener
}

func (s bubbleServer) dial(context.Context, string, string) (net.Conn, error) {
	return s.listen.dial(), nil
}

// serveInBubble serves h until the bubble's test ends.
func serveInBubble(t *testing.T, h *Handler) bubbleServer {
	s := bubbleServer{NewServer(h, h.opts), newPipeListener()}
	s.ReadTimeout, s.WriteTimeout = impatience, 2*impatience
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(s.listen) })
	t.Cleanup(func() {
		h.stop()
		_ = s.Close()
		serving.Wait()
		time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
	})
	return s
}

func TestSlowBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake("n1")
		conn := serveInBubble(t, newHandler(n, testOptions{})).listen.dial()
		defer conn.Close()
		_, _ = io.WriteString(conn, "POST /key HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n{\"a\"")
		answer, _ := io.ReadAll(conn) // to the end: the server closes
		if !strings.HasPrefix(string(answer), "HTTP/1.1 408 ") || !strings.Contains(string(answer), api.CodeRequestTimeout) || n.proposed() != 0 {
			t.Errorf("got %q, %d proposals", answer, n.proposed())
		}
	})
}

// A panic is logged and returned as an error, and the connection stays usable.
func TestPanic(t *testing.T) {
	var log bytes.Buffer
	n := newFake("n1")
	n.propose = func(context.Context) (fsm.Result, error) { panic("boom") }
	s := serve(t, n, testOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	for range 2 {
		resp, body := callServer(t, "POST", s.URL+"/key", `{"a":"b"}`)
		if p := wantProblem(t, resp.StatusCode, resp.Header, body, 500, api.CodeInternal); p.Outcome != "unknown" {
			t.Errorf("outcome: got %q: the write may have been applied before the panic", p.Outcome)
		}
		if strings.Contains(body, "boom") {
			t.Errorf("the answer tells of the inside: %s", body)
		}
	}
	if resp, _ := callServer(t, "GET", s.URL+"/healthz", ""); resp.StatusCode != http.StatusOK {
		t.Errorf("after it: got %d", resp.StatusCode)
	}
	if !strings.Contains(log.String(), "boom") || !strings.Contains(log.String(), "server_test.go") {
		t.Errorf("the log lacks the cause or the stack: %s", log.String())
	}
}

// brokenWriter panics once the answer has begun.
type brokenWriter struct{ http.ResponseWriter }

func (brokenWriter) Write([]byte) (int, error) { panic("boom") }

func TestPanicDuringResponse(t *testing.T) {
	defer func() {
		if err, _ := recover().(error); !errors.Is(err, http.ErrAbortHandler) {
			t.Errorf("got %v, want the connection to be cut", err)
		}
	}()
	newHandler(newFake("n1"), testOptions{}).ServeHTTP(brokenWriter{httptest.NewRecorder()}, httptest.NewRequest(http.MethodGet, "/healthz", nil))
}

// A disconnect cancels the work that is waiting for the client.
func TestDisconnectCancelsWork(t *testing.T) {
	t.Parallel()
	n := newFake("n1")
	begun, left := make(chan struct{}), make(chan struct{})
	n.propose = func(ctx context.Context) (fsm.Result, error) {
		close(begun)
		defer close(left)
		<-ctx.Done()
		return fsm.Result{}, ctx.Err()
	}
	s := serve(t, n, testOptions{RequestTimeout: time.Minute})
	conn, err := net.Dial("tcp", addr(s))
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(conn, "DELETE /key/a HTTP/1.1\r\nHost: x\r\n\r\n")
	<-begun
	_ = conn.Close()
	select {
	case <-left:
	case <-time.After(time.Minute):
		t.Fatal("the proposal still waits")
	}
}

// limited is a server that takes few connections.
func limited(t *testing.T, most int) (h *Handler, address string) {
	h = newHandler(newStateNode(), testOptions{MaxConns: most})
	return h, addr(serveHandler(t, h))
}

func dial(t *testing.T, address string) (net.Conn, responses) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn, newResponses(conn)
}

func ask(t *testing.T, conn net.Conn, in responses, request string) *http.Response {
	t.Helper()
	if _, err := io.WriteString(conn, request+"\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	return in.next(t)
}

const health = "GET /healthz HTTP/1.1\r\nHost: x"

// Idle connections are evicted for new ones, longest idle first.
func TestIdleConnectionsAreEvicted(t *testing.T) {
	_, address := limited(t, 8)
	first, in := dial(t, address)
	for range 100 {
		conn, in := dial(t, address)
		if resp := ask(t, conn, in, health); resp.StatusCode != http.StatusOK {
			t.Fatalf("got %s", resp.Status)
		}
	}
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("the first connection has %v, want its end", err)
	}
	_ = first.Close()
}

// If all connections are in use, clients are told so, and other nodes are still served.
func TestBusyConnectionsAreNotEvicted(t *testing.T) {
	const most = 24 // and three more that get an error response
	_, address := limited(t, most)
	const watch = "GET /watch?prefix= HTTP/1.1\r\nHost: x"
	for range most {
		conn, in := dial(t, address)
		if resp := ask(t, conn, in, watch); resp.StatusCode != http.StatusOK {
			t.Fatalf("got %s", resp.Status)
		}
	}
	conn, in := dial(t, address)
	resp := ask(t, conn, in, "DELETE /key/a HTTP/1.1\r\nHost: x")
	body, _ := io.ReadAll(resp.Body)
	wantProblem(t, resp.StatusCode, resp.Header, string(body), http.StatusServiceUnavailable, api.CodeBusy)
	if !resp.Close {
		t.Error("the connection stays open")
	}
	for _, request := range []string{health, "DELETE /key/a HTTP/1.1\r\nHost: x\r\n" + api.HeaderForwardedBy + ": n2"} {
		conn, in := dial(t, address)
		if resp := ask(t, conn, in, request); resp.StatusCode != http.StatusOK {
			t.Errorf("%s: got %s", strings.ReplaceAll(request, "\r\n", " "), resp.Status)
		}
	}
}

// A watch releases its connection slot.
func TestWatchReleasesItsConnectionSlot(t *testing.T) {
	h, address := limited(t, 8)
	for range 30 {
		conn, in := dial(t, address)
		if resp := ask(t, conn, in, "GET /watch?prefix= HTTP/1.1\r\nHost: x"); resp.StatusCode != http.StatusOK {
			t.Fatalf("got %s", resp.Status)
		}
		_ = conn.(*net.TCPConn).SetLinger(0) // it is gone at once
		_ = conn.Close()
		waitUntil(t, "the watch has ended", func() bool { return h.service.Watches().Count() == 0 })
	}
}

// A connection that another handler hijacks and closes holds no slot.
func TestConnectionsHijackedByOthers(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{MaxConns: 8})
	s := serveBehind(t, h, Listener, func(h http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/other" {
				h.ServeHTTP(w, r)
			} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
				_ = conn.Close()
			}
		})
	})
	for range 16 {
		conn, in := dial(t, addr(s))
		_, _ = io.WriteString(conn, "GET /other HTTP/1.1\r\nHost: x\r\n\r\n")
		if _, err := in.ReadByte(); err == nil {
			t.Fatal("got an answer, want the end")
		}
	}
	conn, in := dial(t, addr(s))
	if resp := ask(t, conn, in, "GET /keys HTTP/1.1\r\nHost: x"); resp.StatusCode != http.StatusOK {
		t.Errorf("got %s", resp.Status)
	}
}

// pipeListener provides in-memory connections, since a synctest bubble cannot wait for the network.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newPipeListener() *pipeListener {
	return &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *pipeListener) dial() net.Conn {
	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// On shutdown, a server closes unused connections without waiting for the request in flight, and
// lets that request finish.
func TestShutdownClosesUnusedConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun, finish := make(chan struct{}), make(chan struct{})
		s := NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			close(begun)
			<-finish
			w.WriteHeader(http.StatusNoContent)
		}), Options{})
		l := newPipeListener()
		served := make(chan error, 1)
		go func() { served <- s.Serve(l) }()

		unused, busy := l.dial(), l.dial()
		defer unused.Close()
		defer busy.Close()
		if _, err := io.WriteString(busy, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		<-begun

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // virtual, and less than net/http's own grace period
		defer cancel()
		stopped := make(chan error, 1)
		go func() { stopped <- s.Shutdown(ctx) }()
		if _, err := unused.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the unused connection: got %v, want its end", err)
		}
		close(finish)
		resp, err := http.ReadResponse(bufio.NewReader(busy), nil)
		if err != nil || resp.StatusCode != http.StatusNoContent {
			t.Errorf("the request under way: got %v, %v", resp, err)
		}
		if err := <-stopped; err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		if err := <-served; !errors.Is(err, http.ErrServerClosed) {
			t.Errorf("Serve: %v", err)
		}
	})
}

// An unused connection that is accepted during shutdown is closed too.
func TestUnusedConnectionAcceptedDuringShutdown(t *testing.T) {
	s := &unusedConns{conns: make(map[net.Conn]struct{})}
	s.close()
	ours, theirs := net.Pipe()
	defer ours.Close()
	s.trackState(theirs, http.StateNew)
	if _, err := ours.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want its end", err)
	}
}
