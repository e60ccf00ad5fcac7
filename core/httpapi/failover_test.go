package httpapi

import (
	"context"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// electingNode is a follower that reports one change of the leader, from n1 to n3.
type electingNode struct {
	*fakeNode
	successor *fakeNode
	elect     func()
	elected   chan struct{}
}

func newElecting(t *testing.T, leader *node.Peer) *electingNode {
	n := &electingNode{fakeNode: newFake("n2").follow(leader), successor: newFake("n3"), elected: make(chan struct{})}
	next := at("n3", serve(t, n.successor, testOptions{}))
	n.elect = sync.OnceFunc(func() {
		n.follow(next)
		close(n.elected)
	})
	return n
}

// Leader completes the election once a request has found no leader.
func (n *electingNode) Leader() (node.Peer, bool) {
	leader, known := n.fakeNode.Leader()
	if !known {
		n.elect()
	}
	return leader, known
}

func (n *electingNode) LeaderChange() node.LeaderChange {
	select {
	case <-n.elected:
		return node.LeaderChange{Leader: "n3", Lost: "n1"}
	default:
		return node.LeaderChange{Leader: "n1", Next: n.elected}
	}
}

// want sends a request, and checks its status and how often it reached the new leader.
func (n *electingNode) want(t *testing.T, o testOptions, method, path string, status, proposals int) {
	t.Helper()
	resp, body := callServer(t, method, serve(t, n, o).URL+path, "")
	if resp.StatusCode != status || n.successor.proposed() != proposals {
		t.Errorf("got %d %s and %d proposals at the new leader, want %d and %d", resp.StatusCode, body, n.successor.proposed(), status, proposals)
	}
}

// withFrozenLeader returns a follower whose leader freezes with its first write, and is replaced.
func withFrozenLeader(t *testing.T) *electingNode {
	old := newFake("n1")
	n := newElecting(t, at("n1", serve(t, old, testOptions{})))
	old.propose = func(context.Context) (fsm.Result, error) {
		n.elect()
		<-t.Context().Done()
		return fsm.Result{}, nil
	}
	return n
}

func TestUnsentWriteGoesToNewLeader(t *testing.T) {
	t.Run("no leader", func(t *testing.T) {
		newElecting(t, nil).want(t, testOptions{}, "DELETE", "/key/a", http.StatusOK, 1)
		newElecting(t, nil).want(t, testOptions{Forward: Redirect}, "PUT", "/key/a", http.StatusTemporaryRedirect, 0)
	})
	t.Run("dead leader", func(t *testing.T) {
		n := newElecting(t, &node.Peer{ID: "n1", HTTPAddr: "n1:1"})
		n.want(t, testOptions{Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "n1:1" {
				n.elect()
				return refuseConn(ctx, network, addr)
			}
			return new(net.Dialer).DialContext(ctx, network, addr)
		}}, "DELETE", "/key/a", http.StatusOK, 1)
	})
	t.Run("former leader", func(t *testing.T) {
		old := newFake("n0") // it has handed over, and so is not lost
		n := newElecting(t, at("n0", serve(t, old, testOptions{})))
		old.propose = func(context.Context) (fsm.Result, error) {
			n.elect()
			return fsm.Result{}, node.ErrNoLeader
		}
		n.want(t, testOptions{}, "DELETE", "/key/a", http.StatusOK, 1)
	})
}

func TestWithoutTagsOnlyRenewalsAreSentAgain(t *testing.T) {
	withFrozenLeader(t).want(t, testOptions{}, "DELETE", "/key/a", http.StatusGatewayTimeout, 0)
	withFrozenLeader(t).want(t, testOptions{}, "POST", "/leases/0000000000000001/keepalive", http.StatusNotFound, 1) // it has no such lease
}

func TestLinearizableReadWaitsForNewLeader(t *testing.T) {
	n := newElecting(t, nil)
	n.keys["a"] = node.Read{Found: true}
	n.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
		if _, known := n.Leader(); !known {
			return 0, node.ErrNoLeader
		}
		return 0, nil
	}
	n.want(t, testOptions{}, "GET", "/key/a", http.StatusOK, 0)
}
