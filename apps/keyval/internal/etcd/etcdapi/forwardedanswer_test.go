package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/forkbikash/keyval/client/api"
)

// writeAndRead makes a transaction at n that writes a key and reads the prefix big/. It returns the bytes of the values.
func writeAndRead(t *testing.T, w *virtualCluster, n *virtualNode, overHTTP bool) (size int, err error) {
	t.Helper()
	if !overHTTP {
		write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}}
		read := reading(&pb.RangeRequest{Key: []byte("big/"), RangeEnd: []byte("big0")})
		r, err := n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{write, read}}, grpc.MaxCallRecvMsgSize(1<<30))
		if err != nil {
			return 0, err
		}
		for _, kv := range r.Responses[1].GetResponseRange().Kvs {
			size += len(kv.Value)
		}
		return size, nil
	}
	web := &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, addr) }}
	defer web.CloseIdleConnections()
	const txn = `{"success":[{"op":"put","key":"k","value":""},{"op":"get_range","prefix":"big/"}]}`
	resp, err := web.RoundTrip(must[*http.Request](t)(http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.ID()+"/txn", strings.NewReader(txn))))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close() //nolint:errcheck // it was only read
	var r api.TxnResponse
	if err := json.NewDecoder(resp.Body).Decode(&r); err != nil || resp.StatusCode != http.StatusOK {
		return 0, errors.Join(errors.New(resp.Status), err)
	}
	for _, kv := range r.Results[1].Range.Items {
		size += len(kv.Value)
	}
	return size, nil
}

// A forwarded answer needs memory on both nodes. Without that, the follower answers from its own result.
func TestForwardedAnswerCountsTowardMemory(t *testing.T) {
	const value, requestMemory = 128 << 10, 128 << 20
	for name, c := range map[string]struct {
		values                   int
		fullLeader, fullFollower bool
		behind                   bool // the follower does not get the entry
		sent, answered           bool
	}{
		"it fits":                    {values: 1, behind: true, sent: true, answered: true},
		"it is large":                {values: 129, behind: true, sent: true, answered: true},
		"the leader is full":         {values: 1, fullLeader: true, answered: true},
		"the follower is full":       {values: 1, fullFollower: true, sent: true, answered: true},
		"a full follower is behind":  {values: 1, fullFollower: true, behind: true, sent: true},
		"behind a full leader's log": {values: 1, fullLeader: true, behind: true},
	} {
		for _, path := range []string{"batch", "call", "HTTP"} {
			if path == "HTTP" && c.values*value > 16<<20 { // that API does not read so much
				continue
			}
			t.Run(name+"/"+path, func(t *testing.T) {
				virtual(t, 0, func(t *testing.T, w *virtualCluster) {
					w.unbatched = path == "call"
					for i := range 3 {
						w.start(fmt.Sprint("n", i), i == 0)
					}
					leader, follower := w.leader(), w.follower()
					for i := range c.values {
						must[any](t)(follower.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, "big/", i), Value: bytes.Repeat([]byte("v"), value)}))
					}
					time.Sleep(time.Second)
					filled, free := context.WithCancel(t.Context())
					defer free()
					for n, full := range map[*virtualNode]bool{leader: c.fullLeader, follower: c.fullFollower} {
						if full && !n.server.service.Budget().Reserve(filled, requestMemory-value/2) {
							t.Fatal("the memory is in use")
						}
					}
					if c.behind {
						leader.trans.Disconnect(follower.trans.LocalAddr())
					}
					before, revision := leader.sent.Load(), leader.Revision()
					size, err := writeAndRead(t, w, follower, path == "HTTP")
					if (err == nil) != c.answered || c.answered && size != c.values*value {
						t.Errorf("got %d bytes, %v; want all %d values: %t", size, err, c.values, c.answered)
					}
					if sent := leader.sent.Load() - before; sent >= value != c.sent {
						t.Errorf("the leader has sent %d bytes; want the answer: %t", sent, c.sent)
					}
					if got := leader.Revision(); got != revision+1 {
						t.Errorf("the write was applied %d times", got-revision)
					}
					free()
					for _, n := range w.nodes {
						if !n.server.service.Budget().Reserve(t.Context(), requestMemory) {
							t.Errorf("%s has not released its memory", n.ID())
						}
					}
				})
			})
		}
	}
}

func TestLeaderServesTheReadsOfAFollowerWithASlowDisk(t *testing.T) {
	virtual(t, 3, func(t *testing.T, w *virtualCluster) {
		leader, follower := w.leader(), w.follower()
		follower.MarkCatchUp(0)
		time.Sleep(time.Second) // until it has the log
		leader.held.Store(true)
		follower.held.Store(true)
		leader.trans.Disconnect(follower.trans.LocalAddr())
		must[any](t)(leader.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 64<<10)}))
		found := func(n *virtualNode, r *pb.RangeRequest) (alone, inTxn int, err error) {
			read, err := n.Range(t.Context(), r)
			txn, txnErr := n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{reading(r)}})
			if txnErr == nil {
				inTxn = len(txn.Responses[0].GetResponseRange().Kvs)
			}
			return len(read.GetKvs()), inTxn, errors.Join(err, txnErr)
		}
		for _, n := range []*virtualNode{leader, follower} {
			if alone, inTxn, err := found(n, &pb.RangeRequest{Key: []byte("k")}); alone != 1 || inTxn != 1 {
				t.Errorf("linearizable reads at %s have found %d and %d keys, %v, want 1", n.ID(), alone, inTxn, err)
			}
		}
		if alone, inTxn, err := found(follower, &pb.RangeRequest{Key: []byte("k"), Serializable: true}); alone+inTxn != 0 || err != nil {
			t.Errorf("serializable reads have found %d and %d keys, %v, want the follower's own state", alone, inTxn, err)
		}
		budget := leader.server.service.Budget()
		budget.Reserve(t.Context(), int(budget.Limit)-32<<10)
		if alone, inTxn, err := found(follower, &pb.RangeRequest{Key: []byte("k")}); alone+inTxn != 0 || !errors.Is(err, errReadTooLarge) {
			t.Errorf("without memory at the leader, reads have found %d and %d keys, %v, want %v", alone, inTxn, err, errReadTooLarge)
		}
	})
}

func TestLeaderServesTheListingsOfAFollowerWithASlowDisk(t *testing.T) {
	for method, request := range map[string]any{
		pb.Lease_LeaseLeases_FullMethodName:  &pb.LeaseLeasesRequest{},
		pb.Cluster_MemberList_FullMethodName: &pb.MemberListRequest{Linearizable: true},
		pb.Auth_UserList_FullMethodName:      &pb.AuthUserListRequest{},
	} {
		virtual(t, 3, func(t *testing.T, w *virtualCluster) {
			leader, follower := w.leader(), w.follower()
			follower.held.Store(true)
			leader.trans.Disconnect(follower.trans.LocalAddr())
			must[any](t)(leader.Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
			if err := follower.conn.Invoke(t.Context(), method, request, new(emptypb.Empty)); err != nil {
				t.Errorf("%s: %v", method, err)
			}
		})
	}
}
