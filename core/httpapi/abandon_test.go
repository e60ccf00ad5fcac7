package httpapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A failingOver node gets its next leader when it finds none, or when a hook of losing is called.
type failingOver struct {
	*fakeNode
	successor   *fakeNode
	next        *node.Peer
	options     testOptions
	justElected bool
	sameTerm    bool         // the leader changes without a sign
	lookups     atomic.Int32 // of the leader
	changed     atomic.Bool
	applied     atomic.Int32 // writes here, after the change
}

func (n *failingOver) Term() uint64 {
	if n.changed.Load() && !n.sameTerm {
		return 8
	}
	return 7
}

func (n *failingOver) LeaderChange() node.LeaderChange {
	leader, known := n.fakeNode.Leader()
	if known && !n.justElected {
		return node.LeaderChange{Leader: leader.ID}
	}
	return node.LeaderChange{Leader: leader.ID, At: time.Now()}
}

func (n *failingOver) Leader() (node.Peer, bool) {
	leader, known := n.fakeNode.Leader()
	if n.lookups.Add(1) > 1 && !known { // a write looks once when it arrives, before its first attempt
		n.failOver()
	}
	return leader, known
}

func (n *failingOver) failOver() {
	n.changed.Store(true)
	n.follow(n.next)
}

// losing returns a hook that changes the leader and returns err, and succeeds afterwards.
func (n *failingOver) losing(err error) func(context.Context) (fsm.Result, error) {
	return func(context.Context) (fsm.Result, error) {
		if n.changed.Load() {
			n.applied.Add(1)
			return fsm.Result{}, nil
		}
		n.failOver()
		return fsm.Result{}, err
	}
}

// sendBeforeServing sends requests to a new server. If the client half-closes, it does so before the
// server reads them.
func sendBeforeServing(t *testing.T, h *Handler, requests string, halfClosed bool, pause time.Duration) responses {
	t.Helper()
	s := httptest.NewUnstartedServer(nil)
	s.Listener, s.Config = Listener(s.Listener), NewServer(h, h.opts)
	t.Cleanup(h.stop)
	t.Cleanup(s.Close)
	var in responses
	if address := s.Listener.Addr().String(); halfClosed {
		_, in = halfClose(t, address, requests)
	} else {
		var conn net.Conn
		conn, in = dial(t, address)
		_, _ = io.WriteString(conn, strings.ReplaceAll(requests, "\n", "\r\n"))
	}
	time.Sleep(pause)
	s.Start()
	return in
}

func needEOF(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows an EOF behind unread data")
	}
}

func streamOf(target string) string {
	body := string((&mux.Operation{Number: 1, Method: "DELETE", Target: target}).Append(nil))
	return fmt.Sprintf("POST /stream HTTP/1.1\nHost: x\nContent-Length: %d\n\n%s", len(body), body)
}

// statusOf returns the status of the next response, or of the first result if that is a stream.
func statusOf(t *testing.T, in responses) int {
	t.Helper()
	resp := in.next(t)
	if resp.Header.Get(contentType) != mux.Type {
		_, _ = io.Copy(io.Discard, resp.Body)
		return resp.StatusCode
	}
	r, err := mux.ReadResult(bufio.NewReader(resp.Body), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	return r.Status
}

const deleteRequest = "DELETE /key/a HTTP/1.1\nHost: x\n\n"

func TestAbandonedWriteIsNotSentToNextLeader(t *testing.T) {
	needEOF(t)
	self := func(n *failingOver) { n.next, n.propose = n.leader, n.losing(node.ErrNoLeader) }
	writes := []string{deleteRequest, streamOf("/key/a"), streamOf("/key/a?prev=true")}
	for name, c := range map[string]struct {
		setup    func(t *testing.T, n *failingOver)
		requests []string
		// A client that has left gets these statuses, and one that stays gets 200.
		left []int
	}{
		"another node is elected": {func(_ *testing.T, n *failingOver) {
			n.sameTerm = true
			n.follow(nil)
		}, []string{deleteRequest, writes[2]}, []int{503}},
		"this node is elected": {func(_ *testing.T, n *failingOver) {
			self(n)
			n.follow(nil)
		}, []string{deleteRequest, writes[2]}, []int{503}},
		"the wait precedes the first attempt": {func(_ *testing.T, n *failingOver) {
			self(n)
			n.options.Forward = Redirect
			n.follow(nil)
		}, []string{"PUT /key/a HTTP/1.1\nHost: x\nContent-Length: 1\n\nv"}, []int{503}},
		"the leader loses the write": {func(t *testing.T, n *failingOver) {
			old := newFake("n1")
			old.propose = func(context.Context) (fsm.Result, error) {
				n.failOver()
				return fsm.Result{}, node.ErrNoLeader
			}
			n.sameTerm = true
			n.follow(at("n1", serve(t, old, testOptions{})))
		}, writes, []int{503}},
		"this node is deposed": {func(_ *testing.T, n *failingOver) {
			n.propose = n.losing(&node.NotLeaderError{Leader: *n.next})
		}, writes, []int{503}},
		"this node is deposed without a sign": {func(_ *testing.T, n *failingOver) {
			n.sameTerm, n.propose = true, n.losing(&node.NotLeaderError{Leader: *n.next})
		}, writes[:1], []int{503}},
		"the write has waited in the socket of a paused node": {func(_ *testing.T, n *failingOver) {
			n.justElected = true
			n.failOver()
		}, writes, []int{503}},
		"a write waits behind one that commits": {func(_ *testing.T, n *failingOver) {
			n.next, n.propose = n.leader, n.losing(nil)
		}, []string{deleteRequest + deleteRequest, deleteRequest + writes[1]}, []int{200, 503}},
		"a renewal may still commit": {func(_ *testing.T, n *failingOver) {
			n.propose = n.losing(node.ErrUnknownOutcome)
		}, []string{"POST /leases/0000000000000001/keepalive HTTP/1.1\nHost: x\n\n"}, []int{504}},
	} {
		for i, request := range c.requests {
			for _, left := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%d/left=%t", name, i, left), func(t *testing.T) {
					t.Parallel()
					n := &failingOver{fakeNode: newFake("n2"), successor: newFake("n3")}
					n.next = at("n3", serve(t, n.successor, testOptions{}))
					c.setup(t, n)
					var pause time.Duration
					if n.justElected {
						pause = 50 * time.Millisecond // the kernel measures it
					}
					in := sendBeforeServing(t, newHandler(n, n.options), request, left, pause)
					var got []int
					for range c.left {
						got = append(got, statusOf(t, in))
					}
					want, wantSent := c.left, 0
					if !left {
						want, wantSent = slices.Repeat([]int{200}, len(got)), 1
						if strings.Contains(request, "keepalive") {
							want[0] = http.StatusNotFound // the next leader has no such lease
						}
					}
					if sent := n.successor.proposed() + int(n.applied.Load()); !slices.Equal(got, want) || sent != wantSent {
						t.Errorf("got %v and %d writes at the next leader, want %v and %d", got, sent, want, wantSent)
					}
					if got := n.lookups.Load(); got > 10 {
						t.Errorf("the node looked for a leader %d times, want that it stops trying", got)
					}
				})
			}
		}
	}
}

// 503 would promise that nothing was changed.
func TestAbandonedWriteThatMayCommit(t *testing.T) {
	for _, request := range []string{deleteRequest, streamOf("/key/a")} {
		n := &failingOver{fakeNode: newFake("n2")}
		n.propose = n.losing(node.ErrUnknownOutcome)
		if got := statusOf(t, sendBeforeServing(t, newHandler(n, testOptions{}), request, true, 0)); got != http.StatusGatewayTimeout {
			t.Errorf("%q: got %d, want 504", request, got)
		}
	}
}

func TestHalfClosedReadWaitsForNextLeader(t *testing.T) {
	n := &failingOver{fakeNode: newFake("n2").follow(nil), next: at("n3", serve(t, newFake("n3"), testOptions{}))}
	if got := statusOf(t, sendBeforeServing(t, newHandler(n, testOptions{}), "GET /keys?consistency=leader HTTP/1.1\nHost: x\n\n", true, 0)); got != http.StatusOK {
		t.Errorf("got %d, want 200", got)
	}
}

// watchedSocket counts the accesses to its socket.
type watchedSocket struct {
	net.Conn
	uses int
}

func (c *watchedSocket) NetConn() net.Conn {
	c.uses++
	return c.Conn
}

func TestDeparture(t *testing.T) {
	needEOF(t)
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket := func(halfClosed bool) net.Conn {
		client, _ := dial(t, l.Addr().String())
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if halfClosed {
			_ = client.(*net.TCPConn).CloseWrite()
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
				t.Fatal(err)
			}
		}
		return c
	}
	pipe, _ := net.Pipe()
	for name, c := range map[string]struct {
		conn                  net.Conn
		stream, ended, wanted bool
	}{
		"open":                               {conn: socket(false)},
		"TLS at EOF":                         {conn: tls.Server(socket(true), nil), wanted: true},
		"the context has ended":              {conn: socket(false), ended: true, wanted: true},
		"the node has ended the stream":      {conn: socket(false), stream: true, ended: true},
		"a stream without a socket ended":    {conn: pipe, stream: true, ended: true, wanted: true},
		"a stream without a socket":          {conn: pipe, stream: true},
		"an unknown connection":              {},
		"an unknown connection, which ended": {ended: true, wanted: true},
	} {
		n := &electingNode{fakeNode: newFake("n2"), elected: make(chan struct{})}
		h, watched := newHandler(n, testOptions{}), &watchedSocket{Conn: c.conn}
		t.Cleanup(h.stop)
		ctx, cancel := context.WithCancel(t.Context())
		t.Cleanup(cancel)
		if c.ended {
			cancel()
		}
		r := httptest.NewRequestWithContext(ctx, http.MethodPut, "/", nil)
		if c.conn != nil {
			r = r.WithContext(context.WithValue(ctx, connKey{}, &connection{Conn: watched}))
		}
		if c.stream {
			r = r.WithContext(context.WithValue(t.Context(), streamKey{}, r))
		}
		abandoned := h.TrackClient(r)
		if got := abandoned(false); got || watched.uses > 0 {
			t.Errorf("%s: an ordinary write got %t and used the socket %d times, want neither", name, got, watched.uses)
		}
		close(n.elected)
		if got := abandoned(false); got != c.wanted {
			t.Errorf("%s: after an election got %t, want %t", name, got, c.wanted)
		}
	}
}
