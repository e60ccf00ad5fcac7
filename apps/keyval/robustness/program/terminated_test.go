//go:build long

package program_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
)

// A request in flight is completed during shutdown, both at the leader and at a follower that forwards
// it.
func TestTerminatedNodeFinishesRequests(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3)
		for _, n := range []*node{c.follower(), c.leader()} {
			key := "slow-" + n.ID
			r := n.beginWrite(t, object(key, "written"))
			n.Signal(t, syscall.SIGTERM)
			await(t, n.ID+" to take no more requests", func() error {
				conn, err := net.Dial("tcp", n.HTTP)
				if err == nil {
					return fmt.Errorf("it took a connection: %w", conn.Close())
				}
				return nil
			})
			if status := r.finish(t); status != http.StatusOK {
				t.Errorf("the request in flight at %s was answered %d", n.ID, status)
			}
			if code := n.Code(t); code != 0 {
				t.Errorf("%s ended with %d:\n%s", n.ID, code, n.Tail())
			}
			c.awaitKey(key, "written", c.running()...)
			n.start()
			c.leader()
		}
		c.awaitSameState()
	})
}

// A slow client delays the leader's exit, but does not block other clients' writes.
func TestTerminatedLeaderHandsOverDespiteASlowRequest(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3)
		leader := c.leader()
		r := leader.beginWrite(t, object("slow", "written"))
		leader.Signal(t, syscall.SIGTERM)
		rest := others(c.nodes, leader)
		await(t, "another leader", func() error {
			s, err := rest[0].status()
			if err == nil && (s.Leader == nil || s.Leader.ID == leader.ID) {
				err = fmt.Errorf("the leader is %v", s.Leader)
			}
			return err
		})
		if !leader.Running() {
			t.Error("it handed over only when it ended")
		}
		rest[0].put("meanwhile", "written")
		status := r.finish(t)
		if code := leader.Code(t); code != 0 {
			t.Errorf("%s ended with %d:\n%s", leader.ID, code, leader.Tail())
		}
		c.awaitKey("meanwhile", "written", rest...)
		switch status {
		case http.StatusOK:
			c.awaitKey("slow", "written", rest...)
		case http.StatusServiceUnavailable: // it does not know the new leader yet
			if err := rest[0].lacks("slow"); err != nil {
				t.Errorf("a write that was answered %d: %v", status, err)
			}
		default:
			t.Errorf("the slow request was answered %d", status)
		}
	})
}

// A slowWrite is a write whose body is held back.
type slowWrite struct {
	conn  net.Conn
	reads *bufio.Reader
	body  string
}

// beginWrite sends the headers of a write, and waits for 100 Continue, which shows that the node has
// begun to serve it.
func (n *node) beginWrite(t *testing.T, body string) *slowWrite {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(context.Background(), "tcp", n.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() }) // it may be closed already
	_, err = fmt.Fprintf(conn, "POST /key HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\nExpect: 100-continue\r\n\r\n", n.HTTP, len(body))
	if err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(conn)
	for _, want := range []string{"HTTP/1.1 100 Continue\r\n", "\r\n"} {
		if line, err := r.ReadString('\n'); err != nil || line != want {
			t.Fatalf("%s answered %q, %v", n.ID, line, err)
		}
	}
	return &slowWrite{conn, r, body}
}

// finish sends the body and returns the status of the answer.
func (w *slowWrite) finish(t *testing.T) int {
	t.Helper()
	if _, err := io.WriteString(w.conn, w.body); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(w.reads, nil)
	if err != nil {
		t.Fatalf("the answer: %v", err)
	}
	_ = resp.Body.Close() // only the status is wanted
	return resp.StatusCode
}

// All nodes of a cluster are stopped in turn, down to the last, which has no peer to transfer
// leadership to. Then they restart.
func TestClusterRestartsAfterShutdown(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		c.nodes[0].put("user1", "batman")
		c.awaitKey("user1", "batman", c.nodes...)
		for _, n := range c.nodes {
			if code := n.term(); code != 0 {
				t.Errorf("%s ended with %d:\n%s", n.ID, code, n.Tail())
			}
		}
		c.startAll(c.nodes...)
		c.awaitKey("user1", "batman", c.nodes...)
		c.nodes[0].put("user2", "robin")
	})
}

func TestTerminatedWhileWaitingToJoin(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	n := c.node()
	if err := n.launch("-join", freeAddr(t)); err != nil {
		t.Fatal(err)
	}
	await(t, "the node to wait for its cluster", func() error {
		a, err := n.do(http.MethodGet, "/readyz", "")
		if err != nil {
			return err
		}
		if a.status != http.StatusServiceUnavailable || !strings.Contains(a.body, "waiting to join") {
			return fmt.Errorf("GET /readyz: %v", a)
		}
		return nil
	})
	if a := n.ask(http.MethodGet, "/healthz", ""); a.status != http.StatusOK {
		t.Errorf("GET /healthz while it waits: %v", a)
	}
	if err := n.ask(http.MethodPost, "/key", `{"a":"b"}`).is(http.StatusServiceUnavailable, "starting"); err != nil {
		t.Error(err)
	}
	if code := n.term(); code != 0 {
		t.Errorf("it exited with %d:\n%s", code, n.Tail())
	}
}

// An idle connection that was never used does not delay shutdown, and is closed.
func TestTerminatedWithAnUnusedConnection(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	n := c.found()
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	n.put("user1", "batman") // by now the other connection has been accepted
	if code := n.term(); code != 0 {
		t.Errorf("it exited with %d:\n%s", code, n.Tail())
	}
	if strings.Contains(n.Stderr.String(), "cut off") {
		t.Errorf("it took the connection for a request:\n%s", n.Tail())
	}
	if got, err := conn.Read(make([]byte, 1)); err == nil || got != 0 {
		t.Errorf("read %d bytes, %v, want the connection's end", got, err)
	}
}
