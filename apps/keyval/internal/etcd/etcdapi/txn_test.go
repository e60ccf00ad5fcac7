package etcdapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A transaction can replace all keys. A read before its first write reports the previous revision.
func TestTxnReplacesAll(t *testing.T) {
	n := startNodes(t, 1)[0]
	put(t, n, "a", "1")
	put(t, n, "b", "1") // at revision 3
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}}}
	deletion := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
	}
	r := must[*pb.TxnResponse](t)(n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
		all, deletion("x", ""), deletion("\x00", "\x00"),
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("a"), Value: []byte("2")}}},
		all,
	}}))
	got := []string{formatRange(r.Responses[0].GetResponseRange()), formatRange(r.Responses[4].GetResponseRange())}
	if want := []string{"a=1 2/2 v1, b=1 3/3 v1; 2, more false, at 3", "a=2 4/4 v1; 1, more false, at 4"}; !slices.Equal(got, want) {
		t.Errorf("it read  %q\nwant %q", got, want)
	}
	if none, some := r.Responses[1].GetResponseDeleteRange(), r.Responses[2].GetResponseDeleteRange(); none.Header.Revision != 3 || some.Header.Revision != 4 || some.Deleted != 2 {
		t.Errorf("it deleted %v, then %v", none, some)
	}
}

func reading(q *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
}

// A transaction can read the same revisions as a single range. If it cannot, none of its writes is applied.
func TestTxnAtCompactedRevision(t *testing.T) {
	nodes := startNodes(t, 2)
	for range 5 {
		put(t, nodes[0], "a", "1")
	}
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b")}}}
	for compacted := int64(1); compacted <= 5; compacted++ {
		must[any](t)(nodes[0].Compact(t.Context(), &pb.CompactionRequest{Revision: compacted}))
		for revision := int64(1); revision <= 5; revision++ {
			read := reading(&pb.RangeRequest{Key: []byte("a"), Revision: revision})
			nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: []*pb.RequestOp{read}}}}
			for i, steps := range [][]*pb.RequestOp{{read}, {write, read}, {write, nested}} {
				n, before := nodes[(i+int(revision))%2], nodes[0].Revision()
				_, err := n.Txn(t.Context(), &pb.TxnRequest{Success: steps})
				if revision >= compacted {
					must[any](t)(nil, err)
					continue
				}
				wantError(t, fmt.Sprintf("transaction %d at %d, compacted at %d", i, revision, compacted), err, rpctypes.ErrGRPCCompacted)
				if now := nodes[0].Revision(); now != before {
					t.Errorf("transaction %d at %d, compacted at %d: the revision went from %d to %d", i, revision, compacted, before, now)
				}
				must[any](t)(n.Txn(t.Context(), &pb.TxnRequest{Failure: steps}))
			}
		}
	}
}

// A transaction can read more than 16 MiB, including through a follower.
func TestTxnOverLargeRange(t *testing.T) {
	nodes := startNodes(t, 2)
	const keys = 17
	for i := range keys {
		put(t, nodes[0], fmt.Sprintf("k%02d", i), strings.Repeat("v", 1<<20))
	}
	from, to, whole := []byte("k"), []byte("l"), grpc.MaxCallRecvMsgSize(64<<20)
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("z")}}}
	for _, test := range []struct {
		q    *pb.RangeRequest
		want string
	}{
		{&pb.RangeRequest{Limit: 1, SortOrder: pb.RangeRequest_DESCEND, SortTarget: pb.RangeRequest_MOD, KeysOnly: true}, "k16"},
		{&pb.RangeRequest{Limit: 1, SortOrder: pb.RangeRequest_DESCEND}, "k16"},
		{&pb.RangeRequest{Limit: 1, MinModRevision: 4}, "k02"},
		{&pb.RangeRequest{MinCreateRevision: 5, MaxModRevision: 5}, "k03"},
	} {
		test.q.Key, test.q.RangeEnd = from, to
		// Eight of these ranges cover more data than a transaction may return.
		steps := append(slices.Repeat([]*pb.RequestOp{reading(test.q)}, 8), write)
		r := must[*lazyAnswer](t)(nodes[0].server.serveTxn(withCaller(t.Context(), nodes[0].server.anonymous), &pb.TxnRequest{Success: steps})).unpack().(*pb.TxnResponse)
		if got := r.Responses[7].GetResponseRange(); len(got.Kvs) != 1 || string(got.Kvs[0].Key) != test.want || got.Count != keys || got.More != (test.q.Limit > 0) {
			t.Errorf("%v: got %d keys of %d, more %v, want %s", test.q, len(got.Kvs), got.Count, got.More, test.want)
		}
	}
	all := reading(&pb.RangeRequest{Key: from, RangeEnd: to})
	_, err := nodes[1].Txn(t.Context(), &pb.TxnRequest{Success: append(slices.Repeat([]*pb.RequestOp{all}, 8), write)})
	if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), "128 MiB") {
		t.Errorf("136 MiB: got %v, want an error that names the limit", err)
	}
	r := must[*pb.DeleteRangeResponse](t)(nodes[1].DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: from, RangeEnd: to, PrevKv: true}, whole))
	if len(r.PrevKvs) != keys || len(r.PrevKvs[keys-1].Value) != 1<<20 {
		t.Errorf("a deletion returns %d keys, want %d", len(r.PrevKvs), keys)
	}
}
