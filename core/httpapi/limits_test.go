package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// callFrom is one request from an address.
func callFrom(h http.Handler, from, method, target string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, strings.NewReader("1"))
	r.RemoteAddr = from + ":1"
	for _, name := range headers {
		r.Header.Set(name, "n2")
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

// A client that sends too much is told when to retry. Other clients, nodes and probes are
// unaffected.
func TestRequestsPerSecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // or a slow machine would send less in a second
		h := newHandler(newStateNode(), testOptions{})
		defer h.stop()
		if w := call(h, "PATCH", "/settings", `{"max_requests_per_second":2}`); w.Code != 200 {
			t.Fatal(w.Body)
		}
		for i, want := range []int{200, 200, 429, 429} {
			w := callFrom(h, "192.0.2.7", "PUT", "/key/a")
			if w.Code != want {
				t.Fatalf("request %d was answered %d %s, want %d", i, w.Code, w.Body, want)
			}
			if want == 429 {
				wantProblem(t, w.Code, w.Header(), w.Body.String(), 429, api.CodeTooManyRequests)
				if got := w.Header().Get("Retry-After"); got != "1" {
					t.Errorf("it is to come back after %q", got)
				}
			}
		}
		for _, test := range []struct{ from, method, target, header string }{
			{"192.0.2.8", "PUT", "/key/a", "Accept"},
			{"192.0.2.7", "PUT", "/key/a", api.HeaderForwardedBy},
			{"192.0.2.7", "GET", "/healthz", "Accept"},
			{"192.0.2.7", "GET", "/readyz", "Accept"},
			{"192.0.2.7", "GET", "/checksums", "Accept"},
			{"192.0.2.7", "GET", "/status", "Accept"},
		} {
			if w := callFrom(h, test.from, test.method, test.target, test.header); w.Code == 429 {
				t.Errorf("%+v is limited, too", test)
			}
		}
	})
}

// Requests in flight are bounded. Watches are counted separately, so a client that has used all of
// them can still raise the limit.
func TestRequestsAtOnce(t *testing.T) {
	n := newFake("n1")
	n.limits = fsm.Limits{Key: 100, Value: 100, Operations: 1, RequestsAtOnce: 1}
	begun, end := make(chan struct{}), make(chan struct{})
	n.propose = func(context.Context) (fsm.Result, error) {
		begun <- struct{}{}
		<-end
		return fsm.Result{}, nil
	}
	s := serve(t, n, testOptions{})
	var writing sync.WaitGroup
	defer writing.Wait()
	defer close(end)
	writing.Go(func() { callServer(t, "PUT", s.URL+"/key/a", "1") })
	<-begun
	resp, body := callServer(t, "PUT", s.URL+"/key/b", "1")
	wantProblem(t, resp.StatusCode, resp.Header, body, 429, api.CodeTooManyRequests)
	watching, err := http.Get(s.URL + "/watch?prefix=")
	if err != nil {
		t.Fatal(err)
	}
	defer watching.Body.Close() //nolint:errcheck // it never ends
	if watching.StatusCode != http.StatusOK {
		t.Errorf("a watch is answered %d", watching.StatusCode)
	}
	resp, body = callServer(t, "GET", s.URL+"/watch?prefix=&wait=1ms", "")
	wantProblem(t, resp.StatusCode, resp.Header, body, 429, api.CodeTooManyRequests)
	_ = watching.Body.Close()
	for begun := time.Now(); resp.StatusCode != http.StatusOK; resp, body = callServer(t, "GET", s.URL+"/watch?prefix=&wait=1ms", "") {
		if time.Since(begun) > time.Minute {
			t.Fatalf("once the first has ended, another watch is answered %d %s", resp.StatusCode, body)
		}
	}
}

// An operation on a stream counts as a request, and releases its slot.
func TestStreamIsLimited(t *testing.T) {
	n := newFake("n1")
	n.limits = fsm.Limits{Key: 100, Value: 100, Operations: 1, RequestsAtOnce: 2}
	s := serve(t, n, testOptions{})
	c := openStream(t, s)
	do := func(method string) *mux.Result {
		t.Helper()
		r, err := c.Do(t.Context(), &mux.Operation{Method: method, Target: "/key/a", Body: []byte("1")}, time.Time{})
		if err != nil {
			t.Fatal(err)
		}
		return &r
	}
	for range 20 {
		if r := do("PUT"); r.Status != 200 {
			t.Fatalf("one after the other, writes are answered %d %s", r.Status, r.Body)
		}
	}
	begun, end := make(chan struct{}), make(chan struct{})
	n.mu.Lock()
	n.propose = func(context.Context) (fsm.Result, error) {
		begun <- struct{}{}
		<-end
		return fsm.Result{}, nil
	}
	n.mu.Unlock()
	var writing sync.WaitGroup
	for range 2 {
		writing.Go(func() { do("PUT") })
		<-begun
	}
	for range 3 {
		r := do("PUT")
		wantProblem(t, r.Status, r.Fields.Header(), string(r.Body), 429, api.CodeTooManyRequests)
		if r.Fields.Header().Get("Retry-After") == "" {
			t.Error("Retry-After is missing")
		}
	}
	close(end)
	writing.Wait()
	n.mu.Lock()
	n.propose = nil
	n.mu.Unlock()
	if r := do("PUT"); r.Status != 200 {
		t.Errorf("once they are answered, a write gets %d %s", r.Status, r.Body)
	}
}

// With access enforced, each user has a separate limit, regardless of address. Forwarded requests
// are not counted twice.
func TestUsersAreLimited(t *testing.T) {
	s := newSecured(t)
	s.change(t, command.Configure(&commandpb.Settings{MaxRequestsPerSecond: proto.Uint64(3)}))
	// refusals returns how many of several concurrent requests exceed the limit.
	refusals := func(send func() (status int)) (refused int) {
		statuses := make(chan int)
		for range 50 {
			go func() { statuses <- send() }()
		}
		for range 50 {
			if <-statuses == http.StatusTooManyRequests {
				refused++
			}
		}
		return refused
	}
	put := mux.Operation{Method: "PUT", Target: "/key/a", Body: []byte("1")}
	for name, want := range map[string]int{"anna": 200, "root": 200, "ben": 403} {
		send := func() int {
			resp, _ := askAs(t, s.elsewhere, put.Method, put.Target, s.bearer[name], string(put.Body))
			return resp.StatusCode
		}
		for i := range 3 {
			if got := send(); got != want {
				t.Errorf("request %d of %s: got %d, want %d", i, name, got, want)
			}
		}
		if refusals(send) == 0 {
			t.Errorf("%s sends any number of requests", name)
		}
	}
	if resp, body := askAs(t, s.atLeader, "PUT", "/key/a", s.bearer["anna"], "1"); resp.StatusCode != http.StatusOK {
		t.Errorf("the leader counts what it was passed on: %d %s", resp.StatusCode, body)
	}
	stream := openStreamAs(t, s.atLeader, s.bearer["root"])
	if refusals(func() int {
		r, err := stream.Do(t.Context(), &put, time.Time{})
		if err != nil {
			t.Error(err)
		}
		return r.Status
	}) == 0 {
		t.Error("a stream carries any number of operations")
	}
}

func hasFree(h *Handler, n int64) bool {
	has := h.memory.Free.TryAcquire(n)
	if has {
		h.memory.Free.Release(n)
	}
	return has
}

// wantNothingReserved checks that a handler has all of its memory back.
func wantNothingReserved(t *testing.T, h *Handler) {
	t.Helper()
	if !hasFree(h, h.memory.Limit) {
		t.Error("some of the memory is held for ever")
	}
}

// Uploads that do not fit in memory are refused before they are read, and those in flight continue.
func TestUploadsAreBounded(t *testing.T) {
	t.Parallel()
	n := newStateNode()
	h := newHandler(n, testOptions{Memory: 1}) // the minimum
	s := serveHandler(t, h)
	const size = 1 << 20
	fits := int(h.memory.Limit / size)
	uploads := make([]net.Conn, fits+5)
	for i := range uploads {
		conn, err := net.Dial("tcp", addr(s))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		_, _ = fmt.Fprintf(conn, "PUT /key/%d HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", i, size)
		if i < fits {
			waitUntil(t, "the upload is under way", func() bool { return !hasFree(h, h.memory.Limit-int64(i*size)) })
		}
		uploads[i] = conn
	}
	body := make([]byte, size)
	for i, upload := range slices.Backward(uploads) {
		want := http.StatusOK
		if i >= fits {
			want = http.StatusServiceUnavailable
		}
		if _, err := upload.Write(body); err != nil {
			t.Fatal(err)
		}
		resp := newResponses(upload).next(t)
		text, _ := io.ReadAll(resp.Body)
		if resp.StatusCode != want {
			t.Fatalf("upload %d of %d: got %s %s, want %d", i, fits, resp.Status, text, want)
		}
		if want != http.StatusOK {
			wantProblem(t, resp.StatusCode, resp.Header, string(text), want, api.CodeBusy)
			if resp.Header.Get("Retry-After") == "" {
				t.Error("it does not say when to try again")
			}
		}
	}
	waitUntil(t, "all is given back", func() bool { return hasFree(h, h.memory.Limit) })
}

func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("in vain: %s", what)
		}
	}
}

// Streams stay within the memory limit, and lose no operation.
func TestStreamsAreBounded(t *testing.T) {
	n := newStateNode()
	h := newHandler(n, testOptions{Memory: 1})
	s := serveHandler(t, h)
	value := bytes.Repeat([]byte{1}, 1<<20)
	var writing sync.WaitGroup
	for range 8 {
		c := openStream(t, s)
		for i := range 8 {
			writing.Go(func() {
				r, err := c.Do(t.Context(), &mux.Operation{Method: "PUT", Target: fmt.Sprintf("/key/%d", i), Body: value}, time.Time{})
				if err != nil || r.Status != http.StatusOK {
					t.Errorf("got %d %s, %v", r.Status, r.Body, err)
				}
			})
		}
	}
	writing.Wait()
	wantNothingReserved(t, h)
}

// Unread results keep their memory until the client reads them, and no others are produced
// meanwhile.
func TestResultsAreBounded(t *testing.T) {
	for _, read := range []mux.Operation{
		{Method: "GET", Target: "/key/a"},
		{Method: "GET", Target: "/key/a?max_stale=1h", Fields: mux.Fields(nil).With("Accept", api.TypeBytes)},
		{Method: "GET", Target: "/keys"},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHandler(newStateNode(), testOptions{Memory: 1})
			send(h, "PUT", "/key/a", "", strings.Repeat("v", 1<<20))
			conn := serveInBubble(t, h).listen.dial()
			defer conn.Close()
			const reads = 40
			var all []byte
			for i := range reads {
				read.Number = uint64(i + 1)
				all = read.Append(all)
			}
			_, _ = fmt.Fprintf(conn, "POST /stream HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", len(all), all)
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if hasFree(h, h.memory.Limit/2) {
				t.Errorf("%s: the results that wait hold no memory", read.Target)
			}
			for in := bufio.NewReader(resp.Body); ; {
				r, err := mux.ReadResult(in, 4<<20)
				if errors.Is(err, io.EOF) {
					break
				} else if err != nil || r.Status != http.StatusOK {
					t.Fatalf("%s: got %d %.100s, %v", read.Target, r.Status, r.Body, err)
				}
			}
			wantNothingReserved(t, h)
		})
	}
}

// A raw value is sent from the state's own memory, unless it has to be unpacked.
func TestUnpackedValuesAreBounded(t *testing.T) {
	t.Parallel()
	n, state := newFake("n1"), fsm.New()
	state.Apply(1, 1, []*commandpb.Command{command.Write(command.Put([]byte("k"), make([]byte, 1<<20)))})
	packed, _, _ := state.Get([]byte("k"))
	n.keys["packed"] = node.Read{Found: true, Value: packed.Value}
	n.keys["plain"] = node.Read{Found: true, Value: fsm.ValueOf(make([]byte, 1<<20))}
	h := newHandler(n, testOptions{Memory: 1})
	if !h.memory.Free.TryAcquire(h.memory.Limit) {
		t.Fatal("it is held already")
	}
	if w := call(h, "GET", "/key/plain?raw", ""); w.Code != http.StatusOK {
		t.Errorf("a plain value: got %d %s", w.Code, w.Body)
	}
	w := call(h, "GET", "/key/packed?raw", "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeBusy)
	h.memory.Free.Release(h.memory.Limit)
	if w := call(h, "GET", "/key/packed?raw", ""); w.Code != http.StatusOK || w.Body.Len() != 1<<20 {
		t.Errorf("a packed value: got %d with %d bytes", w.Code, w.Body.Len())
	}
	wantNothingReserved(t, h)
}

// Responses are also bounded by the memory limit.
func TestLargeAnswersAreBounded(t *testing.T) {
	t.Parallel()
	n := newFake("n1")
	n.keys["a"] = node.Read{Found: true, Value: fsm.ValueOf(make([]byte, 1<<20))}
	h := newHandler(n, testOptions{Memory: 1})
	if !h.memory.Free.TryAcquire(h.memory.Limit) {
		t.Fatal("it is held already")
	}
	w := call(h, "GET", "/key/a", "")
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeBusy)
	h.memory.Free.Release(h.memory.Limit)
	if w := call(h, "GET", "/key/a", ""); w.Code != http.StatusOK {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
	wantNothingReserved(t, h)
}
