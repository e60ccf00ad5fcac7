package leaderlink

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

// pipeMember serves streams on pipes, and answers every operation. One for /stall/1s blocks its stream for that long.
type pipeMember struct {
	id       string
	accepted chan net.Conn
	closed   chan struct{}
	streams  atomic.Int32
	blocked  atomic.Bool  // new connections hang
	epoch    atomic.Int32 // connections from an earlier one drop what is sent
}

type forgettableConn struct {
	net.Conn
	to    *pipeMember
	epoch int32
}

func (c forgettableConn) Write(p []byte) (int, error) {
	if c.to.epoch.Load() != c.epoch {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func newPipeMember(t *testing.T, id string) *pipeMember {
	m := &pipeMember{id: id, accepted: make(chan net.Conn), closed: make(chan struct{})}
	s := &http.Server{Handler: m}
	go s.Serve(m) //nolint:errcheck // returns after Close
	t.Cleanup(func() {
		_ = s.Close()
		time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
	})
	return m
}

func (m *pipeMember) Addr() net.Addr { return &net.TCPAddr{} }
func (m *pipeMember) Close() error   { close(m.closed); return nil }

func (m *pipeMember) Accept() (net.Conn, error) {
	select {
	case c := <-m.accepted:
		return c, nil
	case <-m.closed:
		return nil, net.ErrClosed
	}
}

func (m *pipeMember) dial() (net.Conn, error) {
	if m.blocked.Load() {
		time.Sleep(dialTimeout)
		return nil, context.DeadlineExceeded
	}
	near, far := net.Pipe()
	m.accepted <- far
	return forgettableConn{near, m, m.epoch.Load()}, nil
}

func (m *pipeMember) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if w.Header().Set(api.HeaderNode, m.id); r.Method != http.MethodPost {
		return
	}
	m.streams.Add(1)
	defer m.streams.Add(-1)
	w.Header().Set("Content-Type", mux.Type)
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	for in := bufio.NewReader(r.Body); control.Flush() == nil; {
		o, err := mux.ReadOperation(in, 1<<20)
		if err != nil {
			return
		}
		if pause, err := time.ParseDuration(strings.TrimPrefix(o.Target, "/stall/")); err == nil {
			time.Sleep(pause)
		}
		_, _ = w.Write((&mux.Result{Number: o.Number, Status: http.StatusOK}).Append(nil))
	}
}

func TestPreconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := map[string]*pipeMember{}
		var mu sync.Mutex
		var members []node.Member
		for id, role := range map[string]node.Role{"n1": node.RoleLeader, "n2": node.RoleVoter, "n3": node.RoleVoter, "n4": node.RoleNonvoter} {
			servers[id+":1"] = newPipeMember(t, id)
			members = append(members, node.Member{ID: id, HTTPAddr: id + ":1", Role: role})
		}
		n := newFake("n1:1")
		l := New(n, "c1", func(_ context.Context, _, addr string) (net.Conn, error) { return servers[addr].dial() })
		defer time.Sleep(2 * time.Minute) // for the timers of ended streams
		defer l.Close()
		l.Preconnect(func() node.Cluster {
			mu.Lock()
			defer mu.Unlock()
			return node.Cluster{Members: members}
		})
		wantStreams := func(when string, want map[string]int32) {
			t.Helper()
			time.Sleep(time.Minute + standbyEvery/2)
			for _, m := range servers {
				if got := m.streams.Load(); got != want[m.id] {
					t.Errorf("%s: got %d streams to %s, want %d", when, got, m.id, want[m.id])
				}
			}
		}
		wantStreams("at first", map[string]int32{"n1": 2, "n3": 2})
		l.Reconnect()
		wantStreams("after Reconnect", map[string]int32{"n1": 2, "n3": 2})

		for _, m := range servers {
			m.blocked.Store(true)
		}
		next := node.Peer{ID: "n3", HTTPAddr: "n3:1"}
		n.follow(next)
		for range 2 {
			time.Sleep(10 * time.Minute)
			for _, size := range []int{1, 2 * bulkFrom} {
				o := put()
				o.Body = make([]byte, size)
				if _, err := l.Do(WithGroup(t.Context(), "a"), next, o); err != nil {
					t.Errorf("a write of %d bytes while new connections hang: %v", size, err)
				}
			}
		}

		for _, id := range []string{"n1", "n3", "n1", "n3"} {
			n.follow(node.Peer{ID: id, HTTPAddr: id + ":1"})
			if _, err := l.Do(t.Context(), n.peer, put()); err != nil {
				t.Errorf("a write when %s leads again: %v", id, err)
			}
			time.Sleep(3 * time.Minute)
		}

		mu.Lock()
		members = []node.Member{{Peer: next}}
		mu.Unlock()
		wantStreams("after n1 was removed", map[string]int32{"n3": 2})
	})
}

func TestForgottenConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, n := newPipeMember(t, "n1"), newFake("n1:1")
		l := New(n, "c1", func(context.Context, string, string) (net.Conn, error) { return m.dial() })
		defer time.Sleep(2 * time.Minute) // for the timers of ended streams
		defer l.Close()
		l.Preconnect(func() node.Cluster { return node.Cluster{Members: []node.Member{{Peer: n.peer}}} })
		use := func(when string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), 3*standbyPatience)
			defer cancel()
			for _, size := range []int{1, 2 * bulkFrom} {
				o := put()
				o.Body = make([]byte, size)
				if _, err := l.Do(WithGroup(ctx, "a"), n.peer, o); err != nil {
					t.Errorf("%s, a write of %d bytes: %v", when, size, err)
				}
			}
			if _, err := l.Get(ctx, n.peer, "/", func(int) error { return nil }); err != nil {
				t.Errorf("%s, a read: %v", when, err)
			}
		}
		forgetAndPing := func() (last error) {
			m.epoch.Add(1)
			for range 3 {
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				last = l.Ping(ctx, n.peer)
				cancel()
			}
			return last
		}
		time.Sleep(3 * standbyEvery)
		m.epoch.Add(1)
		use("with dead standbys")
		if err := forgetAndPing(); err != nil {
			t.Errorf("a ping while new connections work: %v", err)
		}
		use("after pings on a dead stream")
		if m.blocked.Store(true); forgetAndPing() == nil {
			t.Error("a ping succeeded while no connection works")
		}
	})
}
