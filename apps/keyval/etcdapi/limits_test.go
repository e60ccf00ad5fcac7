package etcdapi

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// What the cluster takes counts at once, and for a whole transaction as for a value.
func TestLargerValues(t *testing.T) {
	nodes := startNodes(t, 2)
	const limit = 4 << 20
	if r, err := nodes[0].Propose(t.Context(), command.Configure(&commandpb.Settings{MaxValueBytes: new(uint64(limit))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	await(t, "both know the limit", func() bool { return nodes[1].Limits().Value == limit })
	for _, n := range nodes {
		large := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, limit)}
		if _, err := n.Put(t.Context(), large); err != nil {
			t.Errorf("a value as large as the limit at %s: %v", n.ID(), err)
		}
		_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, limit+1)})
		wantError(t, "a larger one", err, rpctypes.ErrGRPCRequestTooLarge)
		_, err = n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: large}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b"), Value: large.Value}}},
		}})
		wantError(t, "two in a transaction", err, rpctypes.ErrGRPCRequestTooLarge)
	}
}

// No client raises a limit that an administrator has set, even if that is the default.
func TestExplicitValueLimitHolds(t *testing.T) {
	nodes := startNodes(t, 2)
	if r, err := nodes[0].Propose(t.Context(), command.Configure(&commandpb.Settings{MaxValueBytes: new(uint64(initialValue))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	large := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1_200_000)}
	for _, n := range nodes {
		_, err := n.Put(t.Context(), large)
		wantError(t, "a put of 1.2 MB", err, rpctypes.ErrGRPCRequestTooLarge)
	}
	// This one does not know of the setting, as when it is applied a moment later.
	late := &Server{Config: nodes[0].server.Config, node: struct{ Node }{nodes[0].Node}}
	if late.allowLarger(t.Context(), changing(putOf(large))) || nodes[0].Limits().Value != initialValue {
		t.Errorf("the limit is %d, want %d", nodes[0].Limits().Value, initialValue)
	}
}

// forgetful is a node that has always compacted what is read.
type forgetful struct {
	Node
	asked func()
}

func (n forgetful) List(fsm.Query) (fsm.Page, error) {
	n.asked()
	return fsm.Page{}, &fsm.CompactedError{}
}

// Who has left is not read for any more, even if the history is too short to read all that there is.
func TestRangeEnds(t *testing.T) {
	n := startNodes(t, 1)[0]
	ctx, leave := context.WithCancel(withCaller(t.Context(), n.server.anybody))
	times := 0
	s := &Server{Config: n.server.Config, node: forgetful{n.Node, func() {
		if times++; times == 3 {
			leave()
		}
		if times > 3 {
			t.Fatal("it reads on")
		}
	}}}
	if _, err := s.Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: true}); err == nil {
		t.Error("it was answered")
	}
}
