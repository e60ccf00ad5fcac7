package etcdapi

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"

	"github.com/forkbikash/keyval/core/fsm"
)

// These have the texts of etcd.
var (
	errNoElected  = errors.New("election: no leader")
	errNotElected = errors.New("election: not leader")
	errNoKey      = errors.New(`"leader" field must be provided`)
)

// electionServer serves elections to clients that have no code of their own for them.
type electionServer struct {
	s *Server
	v3electionpb.UnimplementedElectionServer
}

// Campaign implements v3electionpb.ElectionServer. It waits for as long as the client does.
func (e electionServer) Campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	c, err := e.s.contend(ctx, r.Name, r.Lease, r.Value)
	if err != nil {
		return nil, textOnly(err)
	}
	_, first, err := c.wait(ctx)
	if err == nil && !first {
		err = errNotElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.CampaignResponse{Header: c.header, Leader: &v3electionpb.LeaderKey{
		Name: r.Name, Key: c.key, Rev: c.place.CreateRevision, Lease: c.lease,
	}}, nil
}

// Proclaim implements v3electionpb.ElectionServer.
func (e electionServer) Proclaim(ctx context.Context, r *v3electionpb.ProclaimRequest) (*v3electionpb.ProclaimResponse, error) {
	answer, err := e.whileElected(ctx, r.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: r.Leader.GetKey(), Value: r.Value, Lease: r.Leader.GetLease()},
	}})
	if err == nil && !answer.Succeeded {
		err = errNotElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.ProclaimResponse{Header: answer.Header}, nil
}

// Resign implements v3electionpb.ElectionServer. Who is not elected any more has nothing to do.
func (e electionServer) Resign(ctx context.Context, r *v3electionpb.ResignRequest) (*v3electionpb.ResignResponse, error) {
	answer, err := e.whileElected(ctx, r.Leader, &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: r.Leader.GetKey()},
	}})
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.ResignResponse{Header: answer.Header}, nil
}

// whileElected carries out an operation if whoever was elected still has the key of then.
func (e electionServer) whileElected(ctx context.Context, elected *v3electionpb.LeaderKey, o *pb.RequestOp) (*pb.TxnResponse, error) {
	if elected == nil {
		return nil, errNoKey
	}
	return within(ctx, e.s, pb.KV_Txn_FullMethodName, &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: elected.Key, Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: elected.Rev},
		}},
		Success: []*pb.RequestOp{o},
	}, e.s.Txn)
}

// Leader implements v3electionpb.ElectionServer.
func (e electionServer) Leader(ctx context.Context, r *v3electionpb.LeaderRequest) (*v3electionpb.LeaderResponse, error) {
	answer, err := within(ctx, e.s, pb.KV_Range_FullMethodName, oldestIn(queueOf(r.Name)), e.s.Range)
	if err == nil && len(answer.Kvs) == 0 {
		err = errNoElected
	}
	if err != nil {
		return nil, textOnly(err)
	}
	return &v3electionpb.LeaderResponse{Header: answer.Header, Kv: answer.Kvs[0]}, nil
}

// Observe implements v3electionpb.ElectionServer: whoever is elected, and all that they proclaim.
func (e electionServer) Observe(r *v3electionpb.LeaderRequest, stream v3electionpb.Election_ObserveServer) error {
	queue := queueOf(r.Name)
	ctx, end := while(stream.Context(), toRead(fsm.Prefix(string(queue))))
	defer end()
	for {
		answer, err := within(ctx, e.s, pb.KV_Range_FullMethodName, oldestIn(queue), e.s.Range)
		if err != nil {
			return textOnly(err)
		}
		keys := fsm.Prefix(string(queue)) // until somebody comes
		if len(answer.Kvs) > 0 {
			elected := answer.Kvs[0]
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: answer.Header, Kv: elected}); err != nil {
				return err
			}
			keys = fsm.Single(string(elected.Key))
		}
		if err := e.follow(ctx, stream, keys, answer.Header.Revision); err != nil {
			return textOnly(err)
		}
	}
}

// follow sends what is proclaimed by whoever was elected at a revision, until that key is gone. In an
// empty queue it waits for the first key.
func (e electionServer) follow(ctx context.Context, stream v3electionpb.Election_ObserveServer, keys fsm.Range, revision int64) error {
	return e.s.follow(ctx, keys, revision, func(changes []fsm.Event) (more bool, err error) {
		if err := callerIn(ctx).Check(toRead(keys)); err != nil {
			return false, err
		}
		for _, c := range changes {
			if c.Deleted || keys != fsm.Single(c.Key) {
				return false, nil
			}
			if err := stream.Send(&v3electionpb.LeaderResponse{Header: e.s.header(c.ModRevision), Kv: keyValue(&c.KeyValue)}); err != nil {
				return false, err
			}
		}
		return true, nil
	})
}
