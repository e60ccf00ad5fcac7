package etcdapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
)

// hashes returns each node's hash at a revision.
func hashes(t *testing.T, nodes []*testNode, revision int64) (all []uint32) {
	t.Helper()
	for _, n := range nodes {
		await(t, "a node has the revision", func() bool { return etcdRevision(n.Revision()) >= revision })
		r := must[*pb.HashKVResponse](t)(n.HashKV(t.Context(), &pb.HashKVRequest{Revision: revision}))
		if r.HashRevision != revision {
			t.Errorf("requested the hash at revision %d, got it at %d", revision, r.HashRevision)
		}
		all = append(all, r.Hash)
	}
	return all
}

// HashKV hashes the keys at a revision. The hash is the same on all nodes, is unaffected by compaction,
// and changes with any change to the keys.
func TestHashKV(t *testing.T) {
	nodes := startNodes(t, 2)
	n := nodes[0]
	for i := range pageKeys / 100 {
		put := &pb.TxnRequest{}
		for k := range 120 {
			put.Success = append(put.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: fmt.Appendf(nil, "%d/%d", i, k)}}})
		}
		must[any](t)(n.Txn(t.Context(), put))
	}
	at := map[uint32]int64{}
	lease := must[*pb.LeaseGrantResponse](t)(n.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 1000})).ID
	var last int64
	for _, change := range []*pb.PutRequest{
		{Key: []byte("a")}, {Key: []byte("a"), Value: []byte("b")}, {Key: []byte("ab")}, {Key: []byte("a"), Lease: lease}, {Key: []byte("a")},
	} {
		last = must[*pb.PutResponse](t)(n.Put(t.Context(), change)).Header.Revision
		at[hashes(t, nodes, last)[0]] = last
	}
	last = must[*pb.DeleteRangeResponse](t)(n.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("a")})).Header.Revision
	at[hashes(t, nodes, last)[0]] = last
	if len(at) != 6 {
		t.Errorf("6 states have the hashes %v", at)
	}
	must[any](t)(n.Compact(t.Context(), &pb.CompactionRequest{Revision: last - 1}))
	await(t, "the other has compacted, too", func() bool { return nodes[1].State().Oldest() == n.State().Oldest() })
	for hash, revision := range at {
		if revision < last-1 {
			_, err := n.HashKV(t.Context(), &pb.HashKVRequest{Revision: revision})
			wantError(t, "a compacted revision", err, rpctypes.ErrGRPCCompacted)
		} else if got := hashes(t, nodes, revision); !slices.Equal(got, []uint32{hash, hash}) {
			t.Errorf("at %d the hashes were %d, and are %d now", revision, hash, got)
		}
	}
	if r := must[*pb.HashKVResponse](t)(n.HashKV(t.Context(), &pb.HashKVRequest{})); r.HashRevision != last || at[r.Hash] != last || r.CompactRevision != last-1 {
		t.Errorf("the newest is %v", r)
	}
	_, err := n.HashKV(t.Context(), &pb.HashKVRequest{Revision: last + 1})
	wantError(t, "a future revision", err, rpctypes.ErrGRPCFutureRev)
}

// A write that exceeds the quota raises an alarm, which lasts until space is freed or the alarm is
// cleared.
func TestQuotaRaisesAlarm(t *testing.T) {
	nodes := startNodes(t, 2)
	n := nodes[1]
	const quota = 5000
	if r, err := nodes[0].Propose(t.Context(), command.Configure(&commandpb.Settings{QuotaBytes: new(uint64(quota))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	alarms := func(r *pb.AlarmRequest) string {
		t.Helper()
		all := must[*pb.AlarmResponse](t)(n.Alarm(t.Context(), r)).Alarms
		if len(all) > 0 && all[0].MemberID != idOf("n0") {
			t.Errorf("got the alarms %v, want one for the leader", all)
		}
		return fmt.Sprint(len(all))
	}
	fill := func(key string) (err error) {
		for i := 0; err == nil; i++ {
			_, err = n.Put(t.Context(), &pb.PutRequest{Key: fmt.Append(nil, key, i), Value: make([]byte, 1000)})
		}
		return err
	}
	if _, err := n.Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE}); status.Code(err) != codes.Unimplemented {
		t.Errorf("raising an alarm: got %v, want Unimplemented", err)
	}
	list, deactivate := &pb.AlarmRequest{}, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: idOf("n0"), Alarm: pb.AlarmType_NOSPACE}
	got := alarms(list)
	wantError(t, "a write over the quota", fill("k"), rpctypes.ErrGRPCNoSpace)
	got += alarms(list) + alarms(&pb.AlarmRequest{Alarm: pb.AlarmType_CORRUPT}) + alarms(deactivate) + alarms(list)
	wantError(t, "another", fill("l"), rpctypes.ErrGRPCNoSpace)
	got += alarms(list)
	if s := must[*pb.StatusResponse](t)(nodes[0].MaintenanceClient.Status(t.Context(), &pb.StatusRequest{})); len(s.Errors) != 1 || !strings.Contains(s.Errors[0], "NOSPACE") || s.DbSizeQuota != quota {
		t.Errorf("the status is %v", s)
	}
	must[any](t)(n.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("k0")}))
	if got += alarms(list); got != "0101010" {
		t.Errorf("the numbers of alarms were %s", got)
	}
}

// Every node's status has the fields that clients rely on.
func TestStatus(t *testing.T) {
	nodes := startNodes(t, 2)
	must[any](t)(nodes[0].Put(t.Context(), &pb.PutRequest{Key: []byte("k")}))
	await(t, "the follower has it", func() bool { return nodes[1].Revision() == 1 })
	for i, n := range nodes {
		s := must[*pb.StatusResponse](t)(n.MaintenanceClient.Status(t.Context(), &pb.StatusRequest{}))
		if s.Header.MemberId != nodes[0].server.MemberID(n.ID()) || s.Leader != idOf("n0") || s.Version != Version || s.DbSize == 0 || s.IsLearner ||
			s.Header.Revision != 2 || s.RaftIndex == 0 || s.RaftAppliedIndex == 0 || len(s.Errors) > 0 {
			t.Errorf("node %d: %v", i, s)
		}
		must[any](t)(n.Defragment(t.Context(), &pb.DefragmentRequest{}))
	}
}

func TestForwardedResponsesNameTheFollower(t *testing.T) {
	nodes, ctx := startNodes(t, 2), t.Context()
	n, want := nodes[1], nodes[0].server.MemberID("n1")
	put := &pb.PutRequest{Key: []byte("k")}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
	for call, header := range map[string]*pb.ResponseHeader{
		"Put":        must[*pb.PutResponse](t)(n.Put(ctx, put)).Header,
		"Txn":        must[*pb.TxnResponse](t)(n.Txn(ctx, txn)).Header,
		"LeaseGrant": must[*pb.LeaseGrantResponse](t)(n.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 60})).Header,
		"Alarm":      must[*pb.AlarmResponse](t)(n.Alarm(ctx, &pb.AlarmRequest{})).Header,
	} {
		if header.MemberId != want {
			t.Errorf("%s: got the member %x, want %x", call, header.MemberId, want)
		}
	}
}

// Only the leader can transfer leadership, and only to a voting member.
func TestMoveLeader(t *testing.T) {
	nodes := startNodes(t, 2)
	leader, follower := nodes[0], nodes[1]
	_, err := follower.MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: leader.server.MemberID("n1")})
	wantError(t, "at a follower", err, rpctypes.ErrGRPCNotLeader)
	_, err = leader.MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: 7})
	wantError(t, "to an unknown member", err, rpctypes.ErrGRPCBadLeaderTransferee)
	must[any](t)(leader.MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: leader.server.MemberID("n1")}))
	await(t, "the other leads", func() bool { return follower.Node.Status().State == "leader" })
}

// The error of an unimplemented call names the keyval command or flag to use instead.
func TestUnimplementedCallsNameAlternative(t *testing.T) {
	n := startNodes(t, 1)[0]
	ctx := t.Context()
	for want, call := range map[string]func() (any, error){
		"keyval restore":  func() (any, error) { return n.Downgrade(ctx, &pb.DowngradeRequest{Version: "3.6"}) },
		"endpoint hashkv": func() (any, error) { return n.Hash(ctx, &pb.HashRequest{}) },
	} {
		if _, err := call(); status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want it to name %s", err, want)
		}
	}
	_, err := n.Downgrade(ctx, &pb.DowngradeRequest{Action: pb.DowngradeRequest_CANCEL})
	wantError(t, "canceling without a downgrade in progress", err, rpctypes.ErrGRPCNoInflightDowngrade)
}
