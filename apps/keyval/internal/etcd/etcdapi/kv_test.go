package etcdapi

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
)

func put(t *testing.T, n *testNode, key, value string) int64 {
	t.Helper()
	r, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
	if err != nil {
		t.Fatal(err)
	}
	return r.Header.Revision
}

// formatRange formats a response as one line.
func formatRange(r *pb.RangeResponse) string {
	all := make([]string, len(r.Kvs))
	for i, kv := range r.Kvs {
		all[i] = fmt.Sprintf("%s=%s %d/%d v%d", kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version)
	}
	return fmt.Sprintf("%s; %d, more %t, at %d", strings.Join(all, ", "), r.Count, r.More, r.Header.Revision)
}

// The leader and its followers return the same results, and number revisions as etcd does.
func TestRange(t *testing.T) {
	nodes := startNodes(t, 3)
	put(t, nodes[1], "b", "2") // at revision 2
	put(t, nodes[2], "a", "3") // 3
	put(t, nodes[0], "b", "1") // 4
	if now := put(t, nodes[0], "c", "0"); now != 5 {
		t.Fatalf("the fourth write is at revision %d, want 5", now)
	}
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}
	with := func(change func(*pb.RangeRequest)) *pb.RangeRequest {
		r := &pb.RangeRequest{Key: all.Key, RangeEnd: all.RangeEnd}
		change(r)
		return r
	}
	for _, test := range []struct {
		name    string
		request *pb.RangeRequest
		want    string
	}{
		{"one key", &pb.RangeRequest{Key: []byte("b")}, "b=1 2/4 v2; 1, more false, at 5"},
		{"a missing key", &pb.RangeRequest{Key: []byte("x")}, "; 0, more false, at 5"},
		{"a key at a revision", &pb.RangeRequest{Key: []byte("b"), Revision: 3}, "b=2 2/2 v1; 1, more false, at 5"},
		{"a key before the first write", &pb.RangeRequest{Key: []byte("b"), Revision: 1}, "; 0, more false, at 5"},
		{"all", all, "a=3 3/3 v1, b=1 2/4 v2, c=0 5/5 v1; 3, more false, at 5"},
		{"an end before the start", &pb.RangeRequest{Key: []byte("b"), RangeEnd: []byte("a")}, "; 0, more false, at 5"},
		{"a limit", with(func(r *pb.RangeRequest) { r.Limit = 2 }), "a=3 3/3 v1, b=1 2/4 v2; 3, more true, at 5"},
		{"a limit equal to the count", with(func(r *pb.RangeRequest) { r.Limit = 3 }), "a=3 3/3 v1, b=1 2/4 v2, c=0 5/5 v1; 3, more false, at 5"},
		{"count only", with(func(r *pb.RangeRequest) { r.CountOnly = true }), "; 3, more false, at 5"},
		{"keys only", with(func(r *pb.RangeRequest) { r.KeysOnly, r.Limit = true, 1 }), "a= 3/3 v1; 3, more true, at 5"},
		{"by value, the largest first", with(func(r *pb.RangeRequest) {
			r.SortOrder, r.SortTarget, r.Limit = pb.RangeRequest_DESCEND, pb.RangeRequest_VALUE, 2
		}), "a=3 3/3 v1, b=1 2/4 v2; 3, more true, at 5"},
		{"by creation without an order", with(func(r *pb.RangeRequest) { r.SortTarget = pb.RangeRequest_CREATE }), "b=1 2/4 v2, a=3 3/3 v1, c=0 5/5 v1; 3, more false, at 5"},
		{"revision filters", with(func(r *pb.RangeRequest) { r.MinModRevision, r.MaxCreateRevision = 4, 4 }), "b=1 2/4 v2; 3, more false, at 5"},
	} {
		for i, n := range nodes {
			r, err := n.Range(t.Context(), test.request)
			if err != nil {
				t.Errorf("%s at node %d: %v", test.name, i, err)
			} else if got := formatRange(r); got != test.want {
				t.Errorf("%s at node %d: got %s, want %s", test.name, i, got, test.want)
			}
		}
	}
}

// Errors have the exact messages that etcd's clients match, even when a follower forwards the request.
func TestKVErrorsMatchEtcd(t *testing.T) {
	nodes := startNodes(t, 2)
	for range 5 {
		put(t, nodes[0], "a", "1")
	}
	if _, err := nodes[1].Compact(t.Context(), &pb.CompactionRequest{Revision: 5}); err != nil {
		t.Fatal(err)
	}
	key := []byte("a")
	for name, test := range map[string]struct {
		call func(n *testNode) error
		want error
	}{
		"no key": {func(n *testNode) error {
			_, err := n.Put(t.Context(), &pb.PutRequest{})
			return err
		}, rpctypes.ErrGRPCEmptyKey},
		"no lease": {func(n *testNode) error {
			_, err := n.Put(t.Context(), &pb.PutRequest{Key: key, Lease: 7})
			return err
		}, rpctypes.ErrGRPCLeaseNotFound},
		"IgnoreValue on a missing key": {func(n *testNode) error {
			_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("x"), IgnoreValue: true})
			return err
		}, rpctypes.ErrGRPCKeyNotFound},
		"compacted": {func(n *testNode) error {
			_, err := n.Range(t.Context(), &pb.RangeRequest{Key: key, Revision: 4})
			return err
		}, rpctypes.ErrGRPCCompacted},
		"in the future": {func(n *testNode) error {
			_, err := n.Range(t.Context(), &pb.RangeRequest{Key: key, Revision: 7})
			return err
		}, rpctypes.ErrGRPCFutureRev},
		"already compacted": {func(n *testNode) error {
			_, err := n.Compact(t.Context(), &pb.CompactionRequest{Revision: 5})
			return err
		}, rpctypes.ErrGRPCCompacted},
		"compacted in the future": {func(n *testNode) error {
			_, err := n.Compact(t.Context(), &pb.CompactionRequest{Revision: 9})
			return err
		}, rpctypes.ErrGRPCFutureRev},
		"duplicate key": {func(n *testNode) error {
			one := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
			_, err := n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{one, one}})
			return err
		}, rpctypes.ErrGRPCDuplicateKey},
		"too many operations": {func(n *testNode) error {
			one := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}
			_, err := n.Txn(t.Context(), &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{one}, 129)})
			return err
		}, rpctypes.ErrGRPCTooManyOps},
	} {
		for i, n := range nodes {
			if err := test.call(n); err == nil || err.Error() != test.want.Error() {
				t.Errorf("%s at node %d: got %v, want %v", name, i, err, test.want)
			}
		}
	}
	if r, err := nodes[1].Range(t.Context(), &pb.RangeRequest{Key: key, Revision: 5}); err != nil || formatRange(r) != "a=1 2/5 v4; 1, more false, at 6" {
		t.Errorf("at the compacted revision: got %v, %v", r, err)
	}
}

// A nested transaction compares against the state before the outer one, and its reads see the writes of
// both.
func TestNestedTxn(t *testing.T) {
	nodes := startNodes(t, 2)
	put(t, nodes[0], "a", "1")
	rangeOf := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
	}
	putOf := func(key, value string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte(value), PrevKv: true}}}
	}
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_MOD, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_ModRevision{ModRevision: 2}}},
		Success: []*pb.RequestOp{
			putOf("a", "2"),
			{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{
				Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VALUE, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_Value{Value: []byte("1")}}},
				Success: []*pb.RequestOp{putOf("b", "3"), rangeOf("a", "z")},
			}}},
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("x"), RangeEnd: []byte("z")}}},
		},
		Failure: []*pb.RequestOp{rangeOf("a", "z")},
	}
	r, err := nodes[1].Txn(t.Context(), txn)
	if err != nil || !r.Succeeded || r.Header.Revision != 3 {
		t.Fatalf("got %v, %v", r, err)
	}
	if was := r.Responses[0].GetResponsePut().PrevKv; string(was.GetValue()) != "1" {
		t.Errorf("got the previous version %v, want the value 1", was)
	}
	inner := r.Responses[1].GetResponseTxn()
	if got, want := formatRange(inner.Responses[1].GetResponseRange()), "a=2 2/3 v2, b=3 3/3 v1; 2, more false, at 3"; !inner.Succeeded || got != want {
		t.Errorf("nested transaction: got %t, %s, want %s", inner.Succeeded, got, want)
	}
	if r, err = nodes[1].Txn(t.Context(), txn); err != nil || r.Succeeded || r.Header.Revision != 3 {
		t.Errorf("the second time: got %v, %v", r, err)
	}
}

// Comparisons also work for operands that no key can have: negative numbers and revision 1.
func TestTxnComparesCreateRevision(t *testing.T) {
	n := startNodes(t, 1)[0]
	put(t, n, "a", "1") // created at revision 2
	relations := map[pb.Compare_CompareResult]func(a, b int64) bool{
		pb.Compare_EQUAL:     func(a, b int64) bool { return a == b },
		pb.Compare_NOT_EQUAL: func(a, b int64) bool { return a != b },
		pb.Compare_GREATER:   func(a, b int64) bool { return a > b },
		pb.Compare_LESS:      func(a, b int64) bool { return a < b },
	}
	for key, created := range map[string]int64{"a": 2, "x": 0} {
		for result, holds := range relations {
			for number := int64(-1); number < 4; number++ {
				r, err := n.Txn(t.Context(), &pb.TxnRequest{Compare: []*pb.Compare{{
					Key: []byte(key), Result: result, Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: number},
				}}})
				if err != nil || r.Succeeded != holds(created, number) {
					t.Errorf("%s, created at %d, %v %d: got %v, %v", key, created, result, number, r.GetSucceeded(), err)
				}
			}
		}
	}
}

// A streamed range returns the keys as they were when the stream began.
func TestRangeStream(t *testing.T) {
	n := startNodes(t, 1)[0]
	for i := range 50 {
		put(t, n, fmt.Sprintf("k%02d", i), strings.Repeat("v", 1000))
	}
	for _, limit := range []int64{0, 7, 45} {
		stream, err := n.RangeStream(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit})
		if err != nil {
			t.Fatal(err)
		}
		var keys int64
		for parts := 0; ; parts++ {
			r, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			part := r.RangeResponse
			keys += int64(len(part.Kvs))
			if put(t, n, fmt.Sprintf("k%02d", parts), "new"); part.Header == nil {
				continue
			}
			if want := max(limit, 50*max(0, 1-limit)); keys != want || part.Count != 50 || part.More != (limit > 0) {
				t.Errorf("with limit %d: %d keys, want %d, of %d, more %t", limit, keys, want, part.Count, part.More)
			}
			break
		}
	}
}

// A sort target without an order sorts in ascending order, as in etcd. An explicit order is rejected.
func TestRangeStreamSorted(t *testing.T) {
	n := startNodes(t, 1)[0]
	for i := range 20 {
		put(t, n, fmt.Sprintf("k%02d", i), fmt.Sprintf("v%02d", 99-i))
	}
	r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: pb.RangeRequest_VALUE}
	stream := must[pb.KV_RangeStreamClient](t)(n.RangeStream(t.Context(), r))
	all := must[*pb.RangeStreamResponse](t)(stream.Recv()).RangeResponse
	if len(all.Kvs) != 20 || string(all.Kvs[0].Key) != "k19" || string(all.Kvs[19].Key) != "k00" || all.Count != 20 {
		t.Errorf("sorted by value: %v", all)
	}
	r.SortOrder = pb.RangeRequest_DESCEND
	stream = must[pb.KV_RangeStreamClient](t)(n.RangeStream(t.Context(), r))
	if _, err := stream.Recv(); status.Code(err) != codes.Unimplemented {
		t.Errorf("with an order: %v", err)
	}
}

// The limit on a value's size is the same as etcd's.
func TestDefaultValueLimitMatchesEtcd(t *testing.T) {
	nodes := startNodes(t, 2)
	for _, test := range []struct {
		size int
		want error
	}{{maxRequest, nil}, {maxRequest + 1, rpctypes.ErrGRPCRequestTooLarge}} {
		for i, n := range nodes {
			_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, test.size)})
			if fmt.Sprint(err) != fmt.Sprint(test.want) {
				t.Errorf("%d bytes at node %d: got %v, want %v", test.size, i, err, test.want)
			}
		}
	}
}

// rangeReceiver is a stream that passes each part to a function.
type rangeReceiver struct {
	pb.KV_RangeStreamServer
	ctx     context.Context
	receive func(*pb.RangeResponse)
}

func (r rangeReceiver) Context() context.Context { return r.ctx }

func (r rangeReceiver) SendMsg(part any) error {
	r.receive(part.(*lazyAnswer).unpack().(*pb.RangeStreamResponse).RangeResponse)
	return nil
}

// After a purge, the next write makes the newest revision count as compacted.
func TestRangeStreamAfterPurge(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	const want = firstPart + 1
	for i := range want + 1 {
		put(t, n, "k"+strconv.Itoa(i%want), "v")
	}
	if r, err := n.Propose(t.Context(), command.Purge(nil, nil)); err != nil || r.Deleted != 1 {
		t.Fatalf("purge: got %+v and error %v, want 1 version", r, err)
	}
	got := 0
	stream := rangeReceiver{ctx: withCaller(t.Context(), n.server.anonymous), receive: func(part *pb.RangeResponse) {
		got += len(part.Kvs)
		put(t, n, "kz", "later")
	}}
	if err := n.server.RangeStream(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, stream); err != nil || got != want {
		t.Errorf("got %d keys and error %v, want %d keys", got, err, want)
	}
}

// The Kubernetes API server watches from the revision after its list. Every write must therefore either
// be in the list or have a greater revision than the list.
func TestRangeStreamRevisionMatchesItsKeys(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	for i := range 60 { // enough data for flow control to pause the stream
		put(t, n, "k"+strconv.Itoa(100+i), strings.Repeat("v", 100_000))
	}
	stream := must[pb.KV_RangeStreamClient](t)(n.RangeStream(t.Context(), &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	var written int64
	listed := false
	for {
		part := must[*pb.RangeStreamResponse](t)(stream.Recv()).RangeResponse
		if written == 0 {
			r, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("kz"), Value: []byte("new")})
			if err != nil {
				t.Fatal(err)
			}
			written = r.Header.Revision
		}
		for _, kv := range part.Kvs {
			listed = listed || string(kv.Key) == "kz"
		}
		if part.Header != nil {
			if !listed && part.Header.Revision >= written {
				t.Errorf("the list lacks the write of revision %d, and its revision is %d, want less", written, part.Header.Revision)
			}
			return
		}
	}
}
