package httpapi

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/node"
)

func openStream(t *testing.T, s *httptest.Server) *mux.Conn {
	t.Helper()
	return openStreamAs(t, s, "")
}

// openStreamAs has header lines.
func openStreamAs(t *testing.T, s *httptest.Server, headers string) *mux.Conn {
	t.Helper()
	c, err := mux.Open(t.Context(), &http.Transport{}, s.URL, headerOf(headers))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// A stream gives each operation the same response as the equivalent request, batched or not, at the
// leader and at a follower.
func TestStreamMatchesRequests(t *testing.T) {
	reference := newHandler(newStateNode(), testOptions{})
	leader := serve(t, newStateNode(), testOptions{})
	atLeader := openStream(t, leader)
	atFollower := openStream(t, serve(t, newFake("n2").follow(at("n1", serve(t, newStateNode(), testOptions{}))), testOptions{}))
	for _, o := range []struct{ method, target, headers, body string }{
		{"POST", "/sessions", "", ""},
		{"PUT", "/key/a", "", "1"},
		{"PUT", "/key/a%2Fb/../c%20d\xff", "", "\xff\n\n"},
		{"PUT", "/key/empty", "", ""},
		{"PUT", "/key/a", "Keyval-Session: 1/1/0", "2"},
		{"PUT", "/key/a", "Keyval-Session: 1/1/0", "2"},
		{"PUT", "/key/a", "Keyval-Session: 9/1/0", "2"},
		{"PUT", "/key/a", "Keyval-Session: 9", "2"},
		{"PUT", "/key/a", "Idempotency-Key: k", "3"},
		{"PUT", "/key/a", "Keyval-Message: %0A", "3"},
		{"PUT", "/key/a", "Traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00", "3"},
		{"PUT", "/key/a", `If-Match: "1"`, "4"},
		{"PUT", "/key/a?lease=1", "", "5"},
		{"PUT", "/key/a?x=1", "", "5"},
		{"PUT", "/key/", "", "6"},
		{"PUT", "/key/%zz", "", "7"},
		{"PUT", "/key/" + strings.Repeat("k", 5000), "", "8"},
		{"PUT", "/key/large", "", strings.Repeat("v", 1<<20+1)},
		{"POST", "/leases", "", `{"ttl":30}`},
		{"POST", "/leases/2/keepalive", "", ""},
		{"POST", "/leases/2/keepalive", "", "a body"},
		{"PUT", "/leases/2/keepalive", "", ""},
		{"POST", "/leases/2/keepalive?x=1", "", ""},
		{"POST", "/leases/3/keepalive", "", ""},
		{"POST", "/leases/0/keepalive", "", ""},
		{"POST", "/key", "", `{"x":"1","y":"2"}`},
		{"DELETE", "/key/a", "", ""},
		{"DELETE", "/key/a", "", ""},
		{"DELETE", "/key/b", "", "a body"},
		{"GET", "/key/x", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?consistency=linearizable", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?consistency=stale", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?min_revision=1", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?consistency=linearizable&min_revision=1", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?consistency=linearizable&min_revision=99", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?consistency=linearizable&rev=1", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/x?min_revision=x", "Accept: " + api.TypeBytes, ""},
		{"GET", "/key/none", "Accept: " + api.TypeBytes, ""},
		{"HEAD", "/key/x", "", ""},
		{"GET", "/keys", "", ""},
		{"GET", "/nothing", "", ""},
		{"BREW", "/key/a", "", ""},
	} {
		want := httptest.NewRecorder()
		header := http.Header{}
		for line := range strings.Lines(o.headers) {
			name, value, _ := strings.Cut(line, ": ")
			header.Set(name, value)
		}
		u := &mux.Operation{Method: o.method, Target: o.target, Fields: mux.FieldsOf(header), Body: []byte(o.body)}
		r, err := operations{stream: httptest.NewRequest(http.MethodPost, "/stream", nil)}.requestOf(t.Context(), u)
		if err == nil {
			reference.ServeHTTP(want, r)
		}
		for where, c := range map[string]*mux.Conn{"leader": atLeader, "follower": atFollower} {
			if c == atFollower && (o.method == "GET" || o.method == "HEAD") {
				continue // it has no state of its own
			}
			got, err := c.Do(t.Context(), u, time.Time{})
			if err != nil {
				t.Fatal(err)
			}
			what := fmt.Sprintf("%s %.40s %s at the %s", o.method, o.target, o.headers, where)
			if want.Body.Len() == 0 && want.Code == 200 && o.method != "HEAD" { // no URL
				wantProblem(t, got.Status, got.Fields.Header(), string(got.Body), 400, api.CodeMalformedFrame)
				continue
			}
			body := want.Body.String()
			if o.method == "HEAD" {
				body = ""
			}
			if got.Status != want.Code || string(got.Body) != body {
				t.Errorf("%s: got %d %.200s, want %d %.200s", what, got.Status, got.Body, want.Code, body)
			}
			fields := got.Fields.Header()
			for name := range c.Common() {
				if fields[name] == nil {
					fields[name] = c.Common()[name]
				}
			}
			for _, ignored := range []string{"Date", "X-Accel-Buffering", "Transfer-Encoding", headerNode, "Content-Length"} {
				delete(fields, ignored)
				delete(want.Header(), ignored)
			}
			if !maps.EqualFunc(fields, want.Header(), func(a, b []string) bool { return strings.Join(a, ",") == strings.Join(b, ",") }) {
				t.Errorf("%s: got the fields %v, want %v", what, fields, want.Header())
			}
		}
	}
}

// A malformed frame ends a stream, and the last result says why. Earlier operations are served.
func TestMalformedStream(t *testing.T) {
	good := (&mux.Operation{Number: 1, Method: "PUT", Target: "/key/a", Body: []byte("1")}).Append(nil)
	for name, bad := range map[string][]byte{
		"a body in place of frames": []byte(`{"a":"b","more":"than a frame's first bytes"}`),
		"more than a body has":      binary.BigEndian.AppendUint32(nil, 5<<20),
		"no path":                   (&mux.Operation{Number: 2}).Append(nil),
	} {
		n := newFake("n1")
		resp, err := http.Post(serve(t, n, testOptions{}).URL+"/stream", "", strings.NewReader(string(good)+string(bad)+strings.Repeat("x", 100)))
		if err != nil {
			t.Fatal(err)
		}
		results := map[uint64]mux.Result{}
		for in := bufio.NewReader(resp.Body); ; {
			r, err := mux.ReadResult(in, 1<<20)
			if errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			results[r.Number] = r
		}
		_ = resp.Body.Close()
		if len(results) != 2 || results[1].Status != 200 || n.proposed() != 1 {
			t.Errorf("%s: got %v", name, results)
		}
		wantProblem(t, results[0].Status, results[0].Fields.Header(), string(results[0].Body), 400, api.CodeMalformedFrame)
	}
}

func TestStreamRefusesStreamingCalls(t *testing.T) {
	c := openStream(t, serve(t, newFake("n1"), testOptions{}))
	for _, o := range []mux.Operation{{Method: "GET", Target: "/watch?prefix="}, {Method: "POST", Target: "/stream"}} {
		r, err := c.Do(t.Context(), &o, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		wantProblem(t, r.Status, r.Fields.Header(), string(r.Body), 400, api.CodeUnsupportedOperation)
	}
}

// A result makes the same promises about a write as a response does.
func TestStreamedWriteThatFails(t *testing.T) {
	n := newFake("n1")
	var observed atomic.Uint64
	h := newHandler(n, testOptions{Observe: func(_ string, status int, _ time.Duration) {
		if status >= 500 {
			observed.Add(1)
		}
	}})
	c := openStream(t, serveHandler(t, h))
	for _, test := range []struct {
		err    error
		status int
		code   string
	}{
		{node.ErrUnknownOutcome, 504, api.CodeOutcomeUnknown},
		{node.ErrNoLeader, 503, api.CodeNoLeader},
		{node.ErrBusy, 503, api.CodeBusy},
	} {
		n.mu.Lock()
		n.propose = func(context.Context) (fsm.Result, error) { return fsm.Result{}, test.err }
		n.mu.Unlock()
		r, err := c.Do(t.Context(), &mux.Operation{Method: "PUT", Target: "/key/a"}, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		wantProblem(t, r.Status, r.Fields.Header(), string(r.Body), test.status, test.code)
	}
	if got := observed.Load(); got != 3 {
		t.Errorf("%d failures were counted, want each of the 3 once", got)
	}
}

// tcpPipe is a connection within a bubble that fails an empty read only when it was closed at this
// end, as TCP does.
type tcpPipe struct{ net.Conn }

func (c tcpPipe) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if len(p) == 0 && errors.Is(err, io.EOF) {
		return 0, nil
	}
	return n, err
}

// A client may end its stream and wait for results. Once it disconnects, its operations are
// canceled.
func TestClientDisconnectsFromStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake("n1")
		begun, ended := make(chan struct{}), make(chan error, 1)
		n.propose = func(ctx context.Context) (fsm.Result, error) {
			close(begun)
			<-ctx.Done()
			ended <- ctx.Err()
			return fsm.Result{}, ctx.Err()
		}
		conn, theirs := net.Pipe()
		go io.Copy(io.Discard, conn) //nolint:errcheck // until it is closed
		serveInBubble(t, newHandler(n, testOptions{RequestTimeout: time.Minute})).listen.conns <- tcpPipe{theirs}
		all := (&mux.Operation{Number: 1, Method: "POST", Target: "/key", Body: []byte(`{"a":"b"}`)}).Append(nil)
		_, _ = fmt.Fprintf(conn, "POST /stream HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(all), all)
		<-begun
		_ = conn.Close()
		left := time.Now()
		if err := <-ended; !errors.Is(err, context.Canceled) || time.Since(left) != unprobedTimeout {
			t.Errorf("its write ended after %v with %v, want %v after %v", time.Since(left), err, context.Canceled, unprobedTimeout)
		}
	})
}

// On shutdown, a server finishes the operations that it has started, and reports the end of the
// stream.
func TestStreamAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, release := newFake("n1"), make(chan struct{})
		n.propose = func(context.Context) (fsm.Result, error) { <-release; return fsm.Result{Revision: 1}, nil }
		h := newHandler(n, testOptions{})
		s := serveInBubble(t, h)
		s.RegisterOnShutdown(h.EndStreams)
		c, err := mux.Open(t.Context(), &http.Transport{DialContext: s.dial}, "http://n1", nil)
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if r, err := c.Do(t.Context(), &mux.Operation{Method: "PUT", Target: "/key/a"}, time.Time{}); err != nil || r.Status != 200 {
				t.Errorf("a write that was under way: %v, %v", r, err)
			}
		})
		synctest.Wait()
		wg.Go(func() {
			if err := s.Shutdown(t.Context()); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		wg.Go(func() {
			if r, err := c.Do(t.Context(), &mux.Operation{Method: "PUT", Target: "/key/b"}, time.Time{}); !errors.Is(err, mux.ErrNotStarted) {
				t.Errorf("a write that came later: %v, %v, want %v", r, err, mux.ErrNotStarted)
			}
		})
		synctest.Wait()
		close(release)
		wg.Wait()
	})
}

// A stream outlasts the server's timeouts, and ends when it is idle.
func TestStreamOutlastsServerTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := serveInBubble(t, newHandler(newFake("n1"), testOptions{}))
		c, err := mux.Open(t.Context(), &http.Transport{DialContext: s.dial}, "http://n1", nil)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * impatience)
		if r, err := c.Do(t.Context(), &mux.Operation{Method: "POST", Target: "/key", Body: []byte(`{"a":"b"}`)}, time.Time{}); err != nil || r.Status != 200 {
			t.Errorf("got %v, %v", r, err)
		}
		time.Sleep(2 * opstream.IdleTimeout)
		if !c.Ended() {
			t.Error("an idle stream stays open")
		}
	})
}

// If the node ends a stream, the rest of its body must not be served as another request.
func TestStreamIsTheLastRequestOfItsConnection(t *testing.T) {
	s := serve(t, newFake("n1"), testOptions{})
	resp, err := s.Client().Post(s.URL+pathStream, mux.Type, http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	if resp.StatusCode != http.StatusOK || !resp.Close {
		t.Errorf("got %s with the header %v, want 200 and Connection: close", resp.Status, resp.Header)
	}
}
