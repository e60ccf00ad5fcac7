package leaderlink

import (
	"bufio"
	"context"
	"errors"
	"fmt"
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
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/node"
)

// fakeNode is n2, which follows a peer.
type fakeNode struct {
	inflight.Holder
	mu      sync.Mutex
	peer    node.Peer
	change  node.LeaderChange
	barrier func(ctx context.Context, o node.ReadOptions) (time.Duration, error)
}

func newFake(leaderAddr string) *fakeNode {
	return &fakeNode{peer: node.Peer{ID: "n1", HTTPAddr: leaderAddr}}
}

func (n *fakeNode) ID() string       { return "n2" }
func (n *fakeNode) Term() uint64     { return 7 }
func (n *fakeNode) Revision() uint64 { return 0 }

func (n *fakeNode) LeaderChange() node.LeaderChange { return n.change }

func (n *fakeNode) Leader() (node.Peer, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peer, true
}

func (n *fakeNode) follow(p node.Peer) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peer = p
}

func (n *fakeNode) ReadBarrier(ctx context.Context, o node.ReadOptions) (time.Duration, error) {
	return n.barrier(ctx, o)
}

// leader is n1, which serves streams. It sends only the results that the test gives it.
type leader struct {
	addr    string
	got     chan mux.Operation
	results chan mux.Result
	headers chan http.Header
	inOrder bool // it understands inorder.Field
}

func newLeader(t *testing.T) *leader {
	l := &leader{got: make(chan mux.Operation, 10), results: make(chan mux.Result, 10), headers: make(chan http.Header, 10)}
	over := make(chan struct{})
	l.addr = serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "n1")
		if r.Method != http.MethodPost {
			return
		}
		l.headers <- r.Header
		if l.inOrder {
			w.Header().Set(inorder.Header, "true")
		}
		w.Header().Set("Content-Type", mux.Type)
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		_ = control.Flush()
		for in := bufio.NewReader(r.Body); ; {
			o, err := mux.ReadOperation(in, 1<<20)
			if err != nil {
				return
			}
			result := mux.Result{Status: http.StatusOK}
			if o.Target != "/healthz" {
				l.got <- o
				select {
				case result = <-l.results:
				case <-over:
					return
				}
			}
			result.Number = o.Number
			_, _ = w.Write(result.Append(nil))
			_ = control.Flush()
		}
	})
	t.Cleanup(func() { close(over) })
	return l
}

func (l *leader) answer(status int, body string) {
	l.results <- mux.Result{Status: status, Body: []byte(body)}
}

func serve(t *testing.T, h http.HandlerFunc) (addr string) {
	s := httptest.NewServer(h)
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return strings.TrimPrefix(s.URL, "http://")
}

func put() *mux.Operation { return &mux.Operation{Method: http.MethodPut, Target: "/key/a"} }

// A connection that is in use during Reconnect may be plain text, or have an old certificate.
func TestReconnectDropsBusyConnections(t *testing.T) {
	from, release := make(chan string, 1), make(chan struct{})
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "n1")
		from <- r.RemoteAddr
		if r.URL.Path == "/slow" {
			<-release
		}
	}))
	defer member.Close()
	n := newFake(member.Listener.Addr().String())
	l := New(n, "c1", nil)
	defer l.Close()
	get := func(path string) {
		if _, err := l.Get(t.Context(), n.peer, path, func(int) error { return nil }); err != nil {
			t.Error(err)
		}
	}
	var slow sync.WaitGroup
	slow.Go(func() { get("/slow") })
	busy := <-from
	l.Reconnect()
	get("/")
	<-from
	close(release)
	slow.Wait()
	get("/")
	if got := <-from; got == busy {
		t.Errorf("got a request on %s, which was dialed before Reconnect", got)
	}
}

func TestDo(t *testing.T) {
	leader := newLeader(t)
	n := newFake(leader.addr)
	l := New(n, "c1", nil)
	defer l.Close()
	if l.transport.Load().Proxy != nil {
		t.Error("the environment has a say in how the leader is reached")
	}
	for i := range 3 {
		leader.answer(200+i, "done")
		r, err := l.Do(t.Context(), n.peer, put())
		if err != nil || r.Status != 200+i || string(r.Body) != "done" {
			t.Errorf("got %+v, %v", r, err)
		}
	}
	if h := <-leader.headers; h.Get(api.HeaderForwardedBy) != "n2" || h.Get(api.HeaderForwardedIn) != "c1" || len(leader.headers) > 0 {
		t.Errorf("the leader got %v, and %d streams more", h, len(leader.headers))
	}
}

// An error says whether the operation may have taken effect.
func TestNotServed(t *testing.T) {
	gone := httptest.NewServer(nil)
	as := func(id string, status int, body string) string {
		return serve(t, func(w http.ResponseWriter, _ *http.Request) {
			if id != "" {
				w.Header().Set(api.HeaderNode, id)
			}
			w.WriteHeader(status)
			_, _ = fmt.Fprint(w, body)
		})
	}
	long := put()
	long.Target += strings.Repeat("a", 1<<16)
	tests := map[string]struct {
		addr string
		o    *mux.Operation
		want Reason
		says string
	}{
		"gone":             {strings.TrimPrefix(gone.URL, "http://"), put(), Unreachable, "refused"},
		"without address":  {"", put(), NoAddress, "not known"},
		"another program":  {as("", 200, ""), put(), NotKeyval, "-haddr-adv"},
		"another node":     {as("n3", 200, ""), put(), Unreachable, `"n3"`},
		"another cluster":  {as("n1", 503, `{"code":"not_leader","detail":"it belongs to c2"}`), put(), OtherCluster, "it belongs to c2"},
		"one that refuses": {as("n1", 500, ""), put(), Unreachable, "500"},
		"too long":         {as("n1", 200, ""), long, TooLong, "too long"},
	}
	gone.Close() // last, so that no other server here gets its port
	for name, c := range tests {
		n := newFake(c.addr)
		l := New(n, "c1", nil)
		_, err := l.Do(t.Context(), n.peer, c.o)
		var notServed *NotServedError
		if !errors.As(err, &notServed) || notServed.Reason != c.want || notServed.Leader != n.peer || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want reason %d and %q", name, err, c.want, c.says)
		}
		l.Close()
	}
}

// A name may resolve to another node for a while, as when both have changed addresses. However
// often it is tried meanwhile, the leader is found as soon as the name resolves to it.
func TestAddressResolvesToAnotherNode(t *testing.T) {
	leader := newLeader(t)
	other := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderNode, "n3")
		_, _ = fmt.Fprint(w, "{}")
	})
	at := other
	l := New(newFake("name.example:1"), "c1", func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, at)
	})
	defer l.Close()
	named := node.Peer{ID: "n1", HTTPAddr: "name.example:1"}
	if _, err := l.Do(t.Context(), named, put()); err == nil {
		t.Fatal("another node served it")
	}
	at = leader.addr
	leader.answer(200, "done")
	if _, err := l.Do(t.Context(), named, put()); err != nil {
		t.Error(err)
	}
}

// An unanswered operation may take effect, unless it only reads. The link does not wait for a
// leader that was replaced.
func TestUnanswered(t *testing.T) {
	leader := newLeader(t)
	n := newFake(leader.addr)
	l := New(n, "c1", nil)
	defer l.Close()
	for _, method := range []string{http.MethodPut, http.MethodGet} {
		old := n.peer
		done := make(chan error, 1)
		go func() {
			_, err := l.Do(t.Context(), old, &mux.Operation{Method: method, Target: "/key/a"})
			done <- err
		}()
		<-leader.got
		n.follow(node.Peer{ID: "n3"})
		err := <-done
		var notServed *NotServedError
		if method == http.MethodGet {
			if !errors.As(err, &notServed) || errors.Is(err, node.ErrUnknownOutcome) {
				t.Errorf("a read: got %v", err)
			}
		} else if !errors.Is(err, node.ErrUnknownOutcome) || errors.As(err, &notServed) || !strings.Contains(err.Error(), "n3 is now the leader") {
			t.Errorf("a write: got %v", err)
		}
		n.follow(old)
	}
}

// A leader that has just transferred leadership can still answer, and a hung one is abandoned.
func TestReplacedLeaderCanAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newFake("localhost:1")
		l := New(n, "c1", nil)
		defer l.Close()
		s := &stream{to: n.peer, opened: make(chan struct{})}
		s.ctx, s.cancel = context.WithCancel(l.ctx)
		l.checkLeader(s, false)
		n.follow(node.Peer{ID: "n3"})
		time.Sleep(leaderCheckInterval + leaderCheckInterval/2)
		if s.ctx.Err() != nil {
			t.Error("the stream has ended at the first look, want it to last")
		}
		time.Sleep(leaderCheckInterval)
		if s.ctx.Err() == nil {
			t.Error("the stream lasts at the second look, want it to end")
		}
	})
}

// Operations in flight finish on the old connection, and later ones use a new one.
func TestReconnect(t *testing.T) {
	leader := newLeader(t)
	n := newFake(leader.addr)
	l := New(n, "c1", nil)
	defer l.Close()
	l.Reconnect() // there is nothing yet
	first := make(chan error)
	go func() {
		r, err := l.Do(t.Context(), n.peer, put())
		if err == nil && r.Status != 201 {
			err = fmt.Errorf("it was answered %d", r.Status)
		}
		first <- err
	}()
	<-leader.got
	l.Reconnect()
	second := make(chan error)
	go func() {
		_, err := l.Do(t.Context(), n.peer, put())
		second <- err
	}()
	<-leader.got // while the first waits: each stream serves one after the other
	leader.answer(201, "")
	leader.answer(201, "")
	if err := errors.Join(<-first, <-second); err != nil {
		t.Error(err)
	}
	if len(leader.headers) != 2 {
		t.Errorf("there were %d streams, want 2", len(leader.headers))
	}
}

// A small write does not wait for a large one.
func TestLargeWriteGetsItsOwnStream(t *testing.T) {
	l := newLeader(t)
	n := newFake(l.addr)
	link := New(n, "cluster", nil)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer link.Close()
	send := func(group string, size int) {
		o := &mux.Operation{Method: http.MethodPut, Target: "/key/" + strings.Repeat("k", 4000), Body: make([]byte, size)}
		sending.Go(func() {
			_, _ = link.Do(WithGroup(t.Context(), group), n.peer, o)
		})
		<-l.got
	}
	// This leader reads nothing more from a stream until it has answered.
	send("large/", bulkFrom-2000) // too large with its key
	send("small/", 1)
	if streams := len(l.headers); streams != 2 {
		t.Errorf("got %d streams, want 2", streams)
	}
}

// Ordered writes share one stream whatever their size. Only a leader that understands their field gets it,
// and only for that one are they pipelined.
func TestOrderedWrites(t *testing.T) {
	for _, understood := range []bool{true, false} {
		l := newLeader(t)
		l.inOrder = understood
		n := newFake(l.addr)
		link := New(n, "cluster", nil)
		defer link.Close()
		link.stalled.Store(new(time.Now()))
		var sending sync.WaitGroup
		for _, size := range []int{2 * bulkFrom, 1} {
			var queued atomic.Bool
			ctx := inorder.NewContext(WithGroup(t.Context(), "a/"), func() { queued.Store(true) })
			sending.Go(func() {
				if _, err := link.Do(ctx, n.peer, &mux.Operation{Method: http.MethodPut, Target: "/key/a/k", Body: make([]byte, size)}); err != nil {
					t.Error(err)
				}
			})
			if o := <-l.got; len(o.Body) != size || (string(o.Fields) == inorder.Field) != understood {
				t.Errorf("got %d bytes with the fields %q; want %d, marked: %t", len(o.Body), o.Fields, size, understood)
			}
			for understood && !queued.Load() { // before the answer
				time.Sleep(time.Millisecond)
			}
			l.answer(http.StatusOK, "")
			if sending.Wait(); queued.Load() != understood {
				t.Errorf("the next write may follow before the answer: %t, want %t", queued.Load(), understood)
			}
		}
		if len(l.headers) != 1 {
			t.Errorf("got %d streams, want 1", len(l.headers))
		}
	}
}

// A burst is queued, and a lasting flood is shed down to what the link carries in a second.
func TestBulkQueueSheds(t *testing.T) {
	var q bulkQueue
	var sent []time.Time
	now := time.Now()
	for range 10_000 { // of a millisecond each, in which five operations arrive and one is answered
		now = now.Add(time.Millisecond)
		for range 5 {
			if q.admit(1, now, true) {
				sent = append(sent, now)
			}
		}
		if len(sent) == 0 {
			t.Fatal("the link is idle")
		}
		q.finish(1, sent[0], true)
		sent = sent[1:]
	}
	if wait := now.Sub(sent[0]); wait > maxBulkWait+maxBulkWait/4 {
		t.Errorf("operations wait for %v", wait)
	}
	if !q.admit(1<<30, now, false) || !q.admit(1, now, false) {
		t.Error("a group with little in flight was refused")
	}
	q = bulkQueue{}
	if !q.admit(1<<30, now, true) || !q.admit(1<<30, now.Add(maxBulkWait/2), true) {
		t.Error("a burst was refused")
	}
}

func TestStreamToLostLeaderEndsAtOnce(t *testing.T) {
	for change, want := range map[node.LeaderChange]bool{
		{Leader: "n3", Lost: "n1"}: true,
		{Leader: "n3"}:             false, // it has handed over
		{Lost: "n1"}:               false, // it may still lead
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(&fakeNode{peer: node.Peer{ID: change.Leader}, change: change}, "c1", func(context.Context, string, string) (net.Conn, error) {
				<-t.Context().Done()
				return nil, net.ErrClosed
			})
			defer l.Close()
			s := l.streamTo(node.Peer{ID: "n1", HTTPAddr: "n1:1"}, mainLane)
			if synctest.Wait(); s.ended() != want {
				t.Errorf("%+v: got ended %v, want %v", change, s.ended(), want)
			}
		})
	}
}
