package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// putTogether sends a put for each key in one piece of a stream, and returns the results in that order.
func putTogether(t *testing.T, s *httptest.Server, headers string, keys ...string) []mux.Result {
	t.Helper()
	var frames []byte
	for i, key := range keys {
		frames = (&mux.Operation{Number: uint64(i + 1), Method: "PUT", Target: "/key/" + key}).Append(frames)
	}
	_, body := askAs(t, s, "POST", "/stream", headers, string(frames))
	in, results := bufio.NewReader(bytes.NewBufferString(body)), make([]mux.Result, len(keys))
	for range keys {
		r, err := mux.ReadResult(in, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		results[r.Number-1] = r
	}
	return results
}

func TestFollowerForwardsABatchWhole(t *testing.T) {
	leader := newStateNode()
	var observed atomic.Int32
	o := testOptions{}
	o.Observe = func(route string, status int, _ time.Duration) {
		if route == "/key/{key}" && status == http.StatusOK {
			observed.Add(1)
		}
	}
	h := newHandler(newFake("n2").follow(at("n1", serve(t, leader, testOptions{}))), o)
	keys := []string{"a/1", "b/1", "a/2", "c", "b/2"}
	for i, r := range putTogether(t, serveHandler(t, h), "", keys...) {
		want := fmt.Sprintf(`{"revision":%d}`+"\n", leader.Get([]byte(keys[i])).ModRevision)
		if servedBy := r.Fields.Header().Get(api.HeaderNode); string(r.Body) != want || servedBy != "n1" {
			t.Errorf("%s: got %s from %q, want %s from n1", keys[i], r.Body, servedBy, want)
		}
	}
	if a := h.Activity(); observed.Load() != 5 || a.StreamWrites != 5 || a.Forwarded != 5 {
		t.Errorf("%d writes were observed, %d were served in batches, and %d were forwarded; want 5 each", observed.Load(), a.StreamWrites, a.Forwarded)
	}
}

func TestForwardedBatchActsAsItsUser(t *testing.T) {
	s := newSecured(t)
	results := putTogether(t, s.elsewhere, s.bearer["anna"], "a1", "b1")
	if results[0].Status != http.StatusOK || results[1].Status != http.StatusForbidden || s.Get([]byte("b1")).Found {
		t.Errorf("got %d and %d, want 200 and 403", results[0].Status, results[1].Status)
	}
}

func TestBatchIsNotForwardedByANodeThatRefers(t *testing.T) {
	leader := newFake("n1")
	for headers, mode := range map[string]Forward{"": Redirect, api.HeaderForwardedBy + ": n3": Proxy} {
		o := testOptions{}
		o.Forward = mode
		follower := serve(t, newFake("n2").follow(at("n1", serve(t, leader, testOptions{}))), o)
		if r := putTogether(t, follower, headers, "a")[0]; r.Status == http.StatusOK || leader.proposed() != 0 {
			t.Errorf("%v %s: got %d and %d proposals, want a referral", mode, headers, r.Status, leader.proposed())
		}
	}
}

func TestForwardedBatchThatFails(t *testing.T) {
	failing := func(err error) func(*testing.T, *testOptions) *electingNode {
		return func(t *testing.T, _ *testOptions) *electingNode {
			old := newFake("n0")
			n := newElecting(t, at("n0", serve(t, old, testOptions{})))
			old.propose = func(context.Context) (fsm.Result, error) {
				n.elect()
				return fsm.Result{}, err
			}
			return n
		}
	}
	for name, c := range map[string]struct {
		follower func(*testing.T, *testOptions) *electingNode
		status   int
	}{
		"a former leader":   {failing(node.ErrNoLeader), http.StatusOK},
		"a busy leader":     {failing(node.ErrBusy), http.StatusServiceUnavailable},
		"an unknown result": {failing(node.ErrUnknownOutcome), http.StatusGatewayTimeout},
		"a frozen leader":   {func(t *testing.T, _ *testOptions) *electingNode { return withFrozenLeader(t) }, http.StatusGatewayTimeout},
		"a dead leader": {func(t *testing.T, o *testOptions) *electingNode {
			n := newElecting(t, &node.Peer{ID: "n1", HTTPAddr: "n1:1"})
			o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				if addr == "n1:1" {
					n.elect()
					return refuseConn(ctx, network, addr)
				}
				return new(net.Dialer).DialContext(ctx, network, addr)
			}
			return n
		}, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			var o testOptions
			var lost atomic.Int32
			o.OnLostWrite = func(string, bool) { lost.Add(1) }
			n := c.follower(t, &o)
			for _, r := range putTogether(t, serve(t, n, o), "", "a", "b", "c") {
				if r.Status != c.status {
					t.Errorf("got %d %s, want %d", r.Status, r.Body, c.status)
				}
			}
			wantResent := 0
			if c.status == http.StatusOK {
				wantResent = 3
			}
			if resent := n.successor.proposed(); resent != wantResent || int(lost.Load()) != 3-wantResent {
				t.Errorf("%d writes have reached the next leader, and %d count as lost; want %d and %d", resent, lost.Load(), wantResent, 3-wantResent)
			}
		})
	}
}
