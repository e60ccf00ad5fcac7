package etcdapi

import (
	"context"
	"iter"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/forkbikash/keyval/core/fsm"
)

// answerFrom lists the calls that are one command, and builds their responses from its result. A follower
// can thus answer them without the leader's response: see [service.Caller.ForwardWrite].
var answerFrom = map[string]func(s *Server, request proto.Message, r *fsm.Result) any{
	pb.KV_Put_FullMethodName: func(s *Server, _ proto.Message, r *fsm.Result) any {
		return s.answerPut(r)
	},
	pb.KV_DeleteRange_FullMethodName: func(s *Server, _ proto.Message, r *fsm.Result) any {
		return s.answerDeletion(r)
	},
	pb.KV_Txn_FullMethodName: func(s *Server, request proto.Message, r *fsm.Result) any {
		return s.answerWhole(request.(*pb.TxnRequest), r)
	},
	pb.KV_Compact_FullMethodName: func(s *Server, _ proto.Message, r *fsm.Result) any {
		return &pb.CompactionResponse{Header: s.header(r.Revision)}
	},
	pb.Lease_LeaseGrant_FullMethodName: func(s *Server, request proto.Message, r *fsm.Result) any {
		return s.answerGrant(request.(*pb.LeaseGrantRequest), r)
	},
	pb.Lease_LeaseRevoke_FullMethodName: func(s *Server, _ proto.Message, r *fsm.Result) any {
		return &pb.LeaseRevokeResponse{Header: s.header(r.Revision)}
	},
}

type clientKey struct{}

// withClient returns a context whose writes stop once abandoned returns true: see httpapi.Handler.TrackClient.
// A gRPC call needs none, because its context ends. With nil, the writes go on.
func withClient(ctx context.Context, abandoned func(retry bool) bool) context.Context {
	return context.WithValue(ctx, clientKey{}, abandoned)
}

// clientOf returns the [service.Call.Abandoned] of a call.
func clientOf(ctx context.Context, name string) (abandoned func(retry bool) bool) {
	if name != pb.KV_Range_FullMethodName {
		abandoned, _ = ctx.Value(clientKey{}).(func(bool) bool)
	}
	return abandoned
}

// keysChanged returns the keys that a request may change, or nil if it is of a kind that changes none.
func keysChanged(request any) iter.Seq[fsm.Range] {
	switch request.(type) {
	case *pb.PutRequest, *pb.DeleteRangeRequest, *pb.TxnRequest:
		return func(yield func(fsm.Range) bool) { eachChange(request, yield) }
	}
	return nil
}

func eachChange(request any, yield func(fsm.Range) bool) bool {
	switch r := request.(type) {
	case *pb.PutRequest:
		return r == nil || yield(fsm.Single(string(r.Key)))
	case *pb.DeleteRangeRequest:
		return r == nil || yield(rangeOf(r.Key, r.RangeEnd))
	case *pb.TxnRequest:
		for _, o := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			if !eachChange(o.GetRequestPut(), yield) || !eachChange(o.GetRequestDeleteRange(), yield) || !eachChange(o.GetRequestTxn(), yield) {
				return false
			}
		}
	}
	return true
}

// mayYetCommit reports whether the status of a write leaves its outcome unknown.
func mayYetCommit(err error) bool {
	return sameStatus(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail) || sameStatus(err, rpctypes.ErrGRPCTimeout)
}

// decodeRefusal returns the error that [Server.Call] has encoded.
func decodeRefusal(reply []byte) error {
	var why spb.Status
	if err := proto.Unmarshal(reply, &why); err != nil {
		return err
	}
	return status.ErrorProto(&why)
}

// leavesUnknown reports whether the leader has replied that it cannot tell the outcome.
func leavesUnknown(reply []byte) bool {
	return sameStatus(decodeRefusal(reply), rpctypes.ErrGRPCTimeoutDueToLeaderFail)
}

// suitsNextLeader reports whether a forwarded call has failed because the leader is changing, and is safe
// to forward again.
func suitsNextLeader(name string, err error) bool {
	reads := name == pb.Lease_LeaseTimeToLive_FullMethodName || name == pb.KV_Range_FullMethodName
	if !reads && name != renewCall && answerFrom[name] == nil { // it may have several steps
		return sameStatus(err, rpctypes.ErrGRPCNoLeader)
	}
	err = asStatus(err)
	if sameStatus(err, rpctypes.ErrGRPCTimeoutDueToLeaderFail) {
		return reads
	}
	return sameStatus(err, rpctypes.ErrGRPCNoLeader) || sameStatus(err, rpctypes.ErrGRPCStopped)
}
