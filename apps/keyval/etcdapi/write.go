package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func checkPut(r *pb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) != 0:
		return rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return rpctypes.ErrGRPCLeaseProvided
	}
	return nil
}

func putOf(r *pb.PutRequest) *commandpb.Mutation {
	m := command.PutLeased(r.Key, r.Value, uint64(r.Lease))
	m.KeepValue, m.KeepLease, m.Previous = r.IgnoreValue, r.IgnoreLease, r.PrevKv
	return m
}

func deletionOf(r *pb.DeleteRangeRequest) *commandpb.Mutation {
	m := command.Delete(r.Key)
	if len(r.RangeEnd) > 0 {
		keys := rangeOf(r.Key, r.RangeEnd)
		m = command.DeleteRange([]byte(keys.From), []byte(keys.To))
	}
	m.Previous = r.PrevKv
	return m
}

// changing is the command that carries out one mutation.
func changing(m *commandpb.Mutation) *commandpb.Command {
	if !m.Previous && !m.KeepValue && !m.KeepLease {
		return command.Write(m)
	}
	return withLargeAnswer(&commandpb.Txn{Success: []*commandpb.Operation{command.Do(m)}})
}

// previousOf is what a mutation replaced, if its command asks for that.
func previousOf(r *fsm.Result) []fsm.KeyValue {
	if len(r.Steps) == 0 {
		return nil
	}
	return r.Steps[0].Previous
}

// Put implements pb.KVServer.
func (s *Server) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	result, err := s.propose(ctx, changing(putOf(r)))
	if err != nil {
		return nil, err
	}
	return s.answerPut(&result), nil
}

func (s *Server) answerPut(result *fsm.Result) *pb.PutResponse {
	answer := &pb.PutResponse{Header: s.header(result.Revision)}
	if was := previousOf(result); len(was) > 0 {
		answer.PrevKv = keyValue(&was[0])
	}
	return answer
}

// DeleteRange implements pb.KVServer.
func (s *Server) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	if len(r.Key) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	result, err := s.propose(ctx, changing(deletionOf(r)))
	if err != nil {
		return nil, err
	}
	return s.answerDeletion(&result), nil
}

func (s *Server) answerDeletion(result *fsm.Result) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{
		Header: s.header(result.Revision), Deleted: int64(result.Deleted), PrevKvs: keyValues(previousOf(result)),
	}
}

// Compact implements pb.KVServer.
func (s *Server) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	switch {
	case r.Revision > shown(s.node.Revision()):
		if err := s.barrier(ctx, false); err != nil {
			return nil, err
		}
		if r.Revision > shown(s.node.Revision()) {
			return nil, fsm.ErrFutureRevision
		}
	case r.Revision <= s.compacted():
		return nil, &fsm.CompactedError{Oldest: s.node.Oldest()}
	}
	result, err := s.propose(ctx, compacting(r.Revision))
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: s.header(result.Revision)}, nil
}
