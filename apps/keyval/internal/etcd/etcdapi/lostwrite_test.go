package etcdapi

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

func TestLostWritesAreReported(t *testing.T) {
	n := startNodes(t, 1)[0]
	lost := make(chan string, 100)
	n.server.OnLostWrite = func(code string, refused bool) {
		if refused {
			lost <- code
		}
	}
	configure := func(s *commandpb.Settings) {
		await(t, "the settings change", func() bool {
			r, err := n.Propose(t.Context(), command.Configure(s))
			return err == nil && r.Err == nil
		})
	}
	// The test observes the errors of these calls through the hook.
	put := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1000)}
	_, _ = n.Put(t.Context(), put)
	_, _ = n.Put(t.Context(), &pb.PutRequest{})
	configure(&commandpb.Settings{QuotaBytes: proto.Uint64(1)})
	put.Key = []byte("b")
	_, _ = n.Put(t.Context(), put)
	_, _ = n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}})
	configure(&commandpb.Settings{MaxRequestsPerSecond: proto.Uint64(1)})
	for range 5 {
		_, _ = n.Range(t.Context(), &pb.RangeRequest{Key: put.Key})
		_, _ = n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: put.Key}}}}})
	}
	var got []string
	for len(lost) > 0 {
		got = append(got, <-lost)
	}
	if want := []string{"quota_exceeded", "quota_exceeded"}; !slices.Equal(got, want) {
		t.Errorf("got the refused writes %q, want %q", got, want)
	}
}
