package etcdapi

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/httpapi"
)

// statusOfJSON makes a call of the gateway. A client that has left half-closes before n reads the request.
func statusOfJSON(t *testing.T, n *testNode, path, body string, left bool) int {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not show an EOF without a read")
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, _ = fmt.Fprintf(conn, "POST /v3/%s HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	if left {
		_ = conn.(*net.TCPConn).CloseWrite()
	}
	web := httpapi.NewServer(n.server.Handler(n.server.HTTP), httpapi.Options{})
	t.Cleanup(func() { _ = web.Close() })
	go web.Serve(httpapi.Listener(l)) //nolint:errcheck // returns when the server is closed
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

// findsNoLeader makes the nth proposal of a node fail as it would during an election.
func (n *testNode) findsNoLeader(nth int32) {
	var proposals atomic.Int32
	n.server.HoldWrites = func() bool { return proposals.Add(1) == nth }
}

func TestGatewayDoesNotResendAbandonedWrite(t *testing.T) {
	for name, c := range map[string]struct {
		nodes       int
		fault       func(t *testing.T, all []*testNode)
		stays, left int // the status for each client
	}{
		"no fault":    {1, func(*testing.T, []*testNode) {}, 200, 200},
		"an election": {1, func(_ *testing.T, all []*testNode) { all[0].findsNoLeader(1) }, 200, 503},
		"the leader is deposed": {2, func(t *testing.T, all []*testNode) {
			var deposed atomic.Bool
			all[0].server.HoldWrites = func() bool {
				if !deposed.Swap(true) {
					if _, err := all[0].MoveLeadership(t.Context(), all[1].ID()); err != nil {
						t.Error(err)
					}
				}
				return false
			}
		}, 200, 503},
		"the write may still commit": {2, func(t *testing.T, all []*testNode) {
			t.Cleanup(func() { all[0].Halt(errors.New("stopped")) }) // or it would wait for a successor
			all[0].server.Timeout = 50 * time.Millisecond
			all[1].Halt(errors.New("stopped"))
		}, 503, 504},
	} {
		for left, want := range map[bool]int{false: c.stays, true: c.left} {
			t.Run(fmt.Sprintf("%s/left=%t", name, left), func(t *testing.T) {
				t.Parallel()
				all := startNodes(t, c.nodes)
				if _, err := all[0].Put(t.Context(), &pb.PutRequest{Key: []byte("ready")}); err != nil {
					t.Fatal(err)
				}
				c.fault(t, all)
				got := statusOfJSON(t, all[0], "kv/put", `{"key":"YQ=="}`, left)
				written := all[0].Get([]byte("a")).Found || all[c.nodes-1].Get([]byte("a")).Found
				if got != want || written != (want == http.StatusOK) {
					t.Errorf("got %d, written: %t; want %d", got, written, want)
				}
			})
		}
	}
}

func TestAbandonedLockLeavesQueueDespiteElection(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	n.findsNoLeader(5) // each client takes a lease and a place
	statusOfJSON(t, n, "lock/lock", `{"name":"YQ=="}`, false)
	statusOfJSON(t, n, "lock/lock", `{"name":"YQ=="}`, true)
	got, err := n.Range(t.Context(), &pb.RangeRequest{Key: []byte("a/"), RangeEnd: []byte("a0")})
	if err != nil || got.GetCount() != 1 {
		t.Errorf("got the queue %v, %v; want only the holder", got, err)
	}
}

func TestReadIsNeverAbandoned(t *testing.T) {
	ctx := withClient(t.Context(), func(bool) bool { return true })
	if clientOf(ctx, pb.KV_Range_FullMethodName) != nil {
		t.Error("a half-closed client's read does not wait for an election")
	}
}

func TestRepeatKeepsUnknownOutcome(t *testing.T) {
	for _, errs := range [][]error{{rpctypes.ErrGRPCNoLeader}, {rpctypes.ErrGRPCTimeoutDueToLeaderFail, rpctypes.ErrGRPCNoLeader}} {
		calls := 0
		_, err := repeat(t.Context(), func() (int, error) {
			calls++
			return 0, errs[calls-1]
		})
		if !errors.Is(err, errs[0]) {
			t.Errorf("after %v: got %v, want the first", errs, err)
		}
	}
}
