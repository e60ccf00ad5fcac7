package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// halfClose sends a request and closes the sending side of the connection.
func halfClose(t *testing.T, address, request string) (net.Conn, responses) {
	t.Helper()
	conn, in := dial(t, address)
	_, _ = io.WriteString(conn, strings.ReplaceAll(request, "\n", "\r\n"))
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	return conn, in
}

// responses are the final answers on a connection.
type responses struct{ *bufio.Reader }

func newResponses(conn net.Conn) responses { return responses{bufio.NewReader(conn)} }

func (in responses) next(t *testing.T) *http.Response {
	t.Helper()
	for {
		resp, err := http.ReadResponse(in.Reader, nil)
		if err != nil {
			t.Fatal(err)
		}
		if resp.StatusCode >= http.StatusOK {
			return resp
		}
	}
}

// until waits for c, and returns the error of ctx if that ends first.
func until(ctx context.Context, c <-chan time.Time) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A client that half-closes gets its response, for any request and however long it takes.
func TestHalfClosedClient(t *testing.T) {
	t.Parallel()
	const late = 3 * probeAfter / 2
	deletion := string((&mux.Operation{Number: 1, Method: "DELETE", Target: "/key/a"}).Append(nil))
	for _, request := range []string{
		"PUT /key/a HTTP/1.1\nHost: x\nContent-Length: 1\n\nv",
		"DELETE /key/a HTTP/1.1\nHost: x\n\n",
		"DELETE /key/a HTTP/1.0\n\n",
		"GET /keys?consistency=linearizable HTTP/1.1\nHost: x\n\n",
		"GET /keys?consistency=leader HTTP/1.1\nHost: x\n\n",
		"GET /watch?prefix=&wait=1500ms HTTP/1.1\nHost: x\n\n",
		fmt.Sprintf("POST /stream HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", len(deletion), deletion),
	} {
		for _, to := range []string{"leader", "follower"} {
			t.Run(to+" "+request[:strings.IndexByte(request, '\n')], func(t *testing.T) {
				t.Parallel()
				leader, follower := newFake("n1"), newFake("n2")
				leader.propose = func(ctx context.Context) (fsm.Result, error) {
					return fsm.Result{Revision: 5}, until(ctx, time.After(late))
				}
				leader.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
					return 0, until(ctx, time.After(late))
				}
				s := serve(t, leader, testOptions{})
				if to == "follower" {
					s = serve(t, follower.follow(at("n1", s)), testOptions{})
				}
				_, in := halfClose(t, addr(s), request)
				resp := in.next(t)
				body, err := io.ReadAll(resp.Body)
				if err != nil || resp.StatusCode != http.StatusOK || len(body) == 0 {
					t.Errorf("got %s %q, %v", resp.Status, body, err)
				}
			})
		}
	}
}

// A watch continues for a client that has half-closed, and ends when it disconnects.
func TestHalfClosedWatch(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"HTTP/1.0", "HTTP/1.1"} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			h := newHandler(newStateNode(), testOptions{})
			conn, in := halfClose(t, addr(serveHandler(t, h)), "GET /watch?prefix= "+version+"\nHost: x\n\n")
			lines, comments := bufio.NewScanner(in.next(t).Body), 0
			for comments < 2 && lines.Scan() { // it was probed several times
				if lines.Text() == ":" {
					comments++
				}
			}
			if comments < 2 {
				t.Errorf("the watch ended after %d comments: %v", comments, lines.Err())
			}
			_ = conn.Close()
			waitUntil(t, "the watch has ended", func() bool { return h.service.Watches().Count() == 0 })
		})
	}
}

// During a slow response, the client may send the next request or disconnect. Nothing is lost in
// either case.
func TestClientActsDuringSlowResponse(t *testing.T) {
	t.Parallel()
	n := newFake("n1")
	begun, goOn, left := make(chan struct{}), make(chan struct{}), make(chan struct{})
	n.propose = func(ctx context.Context) (fsm.Result, error) {
		begun <- struct{}{}
		select {
		case <-goOn:
		case <-ctx.Done():
			close(left)
		}
		return fsm.Result{Revision: 5}, nil
	}
	conn, in := dial(t, addr(serve(t, n, testOptions{})))
	const write = "PUT /key/a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv"
	_, _ = io.WriteString(conn, write)
	<-begun
	time.Sleep(5 * probeAfter / 4) // by now, the node reads to see whether the client leaves
	_, _ = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"+write)
	goOn <- struct{}{}
	<-begun
	goOn <- struct{}{}
	for i := range 3 {
		resp := in.next(t)
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("answer %d: %s, %v", i, resp.Status, err)
		}
	}
	_, _ = io.WriteString(conn, write)
	<-begun
	_ = conn.Close()
	select {
	case <-left:
	case <-time.After(time.Minute):
		t.Error("the node does not notice that the client has left")
	}
}

// A request may arrive in pieces of any length, even when net/http's read buffer has only one byte
// free.
func TestRequestInPieces(t *testing.T) {
	t.Parallel()
	const buffer = 4096
	s := serve(t, newFake("n1"), testOptions{})
	request := "DELETE /key/" + strings.Repeat("%61", buffer/2) + " HTTP/1.1\r\nHost: x\r\n\r\n"
	for _, first := range []int{buffer - 2, buffer - 1, buffer, buffer + 1} {
		conn, in := dial(t, addr(s))
		_, _ = io.WriteString(conn, request[:first])
		time.Sleep(100 * time.Millisecond) // or both would come as one
		_, _ = io.WriteString(conn, request[first:])
		if resp := in.next(t); resp.StatusCode != http.StatusOK {
			t.Errorf("%d bytes first: %s", first, resp.Status)
		}
	}
}

// A hijacked connection can be read like any other.
func TestHijackedConnection(t *testing.T) {
	s := serveBehind(t, newHandler(newFake("n1"), testOptions{}), Listener, func(http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
			var one [1]byte
			for err == nil && one[0] != '.' {
				var n int
				if n, err = conn.Read(one[:]); n == 0 && err == nil {
					t.Error("nothing was read, and no error says why")
					return
				}
				_, _ = conn.Write(one[:n])
			}
		})
	})
	conn, in := dial(t, addr(s))
	_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
	resp := in.next(t)
	_, _ = io.WriteString(conn, "echo.")
	if got, err := io.ReadAll(resp.Body); string(got) != "echo." {
		t.Errorf("got %q, %v", got, err)
	}
}

// A request that waits twice leaves the next one intact.
func TestRequestAfterOneThatWaitedTwice(t *testing.T) {
	t.Parallel()
	n := newFake("n1")
	n.barrier = func(ctx context.Context, _ node.ReadOptions) (time.Duration, error) {
		return 0, until(ctx, time.After(3*probeAfter/2))
	}
	conn, in := dial(t, addr(serve(t, n, testOptions{})))
	_, _ = io.WriteString(conn, "GET /watch?prefix=&wait=1500ms HTTP/1.1\r\nHost: x\r\n\r\n")
	time.Sleep(probeAfter / 2)
	_, _ = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
	for i := range 2 {
		resp := in.next(t)
		if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("answer %d: %s, %v", i, resp.Status, err)
		}
	}
}

// Middleware such as http.TimeoutHandler may respond before the handler does. Later data on the
// connection stays intact in both directions.
func TestRequestAfterMiddlewareTimeout(t *testing.T) {
	t.Parallel()
	for name, listener := range map[string]func(net.Listener) net.Listener{
		"lazy": Listener, "plain": func(l net.Listener) net.Listener { return l },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, over := newFake("n1"), make(chan struct{})
			n.propose = func(ctx context.Context) (fsm.Result, error) {
				defer close(over)
				return fsm.Result{Revision: 5}, until(ctx, time.After(7*probeAfter/2))
			}
			s := serveBehind(t, newHandler(n, testOptions{}), listener, func(h http.Handler) http.Handler { return http.TimeoutHandler(h, 3*probeAfter/2, "") })
			conn, in := dial(t, addr(s))
			_, _ = io.WriteString(conn, "DELETE /key/a HTTP/1.1\r\nHost: x\r\n\r\n")
			for _, want := range []string{"HTTP/1.1 503", "HTTP/1.1 200", "HTTP/1.1 200"} {
				if got, err := in.Peek(len(want)); string(got) != want {
					t.Errorf("got %q, %v; want %s", got, err, want)
				}
				_, _ = io.Copy(io.Discard, in.next(t).Body)
				if want == "HTTP/1.1 200" {
					<-over
				}
				time.Sleep(probeAfter / 10) // net/http waits for the next one
				_, _ = io.WriteString(conn, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
			}
		})
	}
}
