package etcdapi

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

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

// Command is the command that a call of a follower stands for, and makes its answer: see
// [httpapi.Options]. It is nil for calls that are more than that, and for those that are refused.
func (s *Server) Command(name string, request []byte) (*commandpb.Command, func(*fsm.Result) []byte) {
	switch name {
	case "/etcdserverpb.KV/Put":
		r := new(pb.PutRequest)
		if proto.Unmarshal(request, r) == nil && checkPut(r) == nil {
			return changing(putOf(r)), func(result *fsm.Result) []byte { return encodedAnswer(s.answerPut(result)) }
		}
	case "/etcdserverpb.KV/DeleteRange":
		r := new(pb.DeleteRangeRequest)
		if proto.Unmarshal(request, r) == nil && len(r.Key) > 0 {
			return changing(deletionOf(r)), func(result *fsm.Result) []byte { return encodedAnswer(s.answerDeletion(result)) }
		}
	case "/etcdserverpb.KV/Txn":
		t := new(pb.TxnRequest)
		if proto.Unmarshal(request, t) != nil {
			return nil, nil
		}
		if c, err := s.transacting(t); err == nil && !command.ReadsOnly(c.GetTxn()) {
			return c, func(result *fsm.Result) []byte { return encodedAnswer(s.answerWhole(t, result)) }
		}
	}
	return nil, nil
}

// encodedAnswer encodes what was made here, which cannot fail.
func encodedAnswer(m proto.Message) []byte {
	b, _ := proto.Marshal(m)
	return b
}

// initialValue is how large a value can be until somebody changes the setting max_value_bytes.
const initialValue = 1 << 20

// mostValue is how large somebody can let it be.
const mostValue = 32 << 20

// maxMessage is how long a request may get, and a response before it is sent in fragments, to those who
// ask for that.
func (s *Server) maxMessage() int { return max(maxRequest, s.node.Limits().Value) + maxOverhead }

// defaults is what nodes offer since a later release.
type defaults interface {
	HasDefault(setting string) bool
}

// allowLarger raises the cluster's limit of a value to what etcd takes, if c has one that needs it and
// the limit was never set. It is a setting and no other default, which replicas would not share
// with those of earlier releases. It says whether the values of c fit now.
func (s *Server) allowLarger(ctx context.Context, c *commandpb.Command) bool {
	const setting = "max_value_bytes"
	n := largestValue(c.GetWrite().GetMutations(), c.GetTxn())
	if n <= initialValue || n > maxRequest {
		return false
	}
	if d, tells := s.node.(defaults); s.node.Limits().Value != initialValue || tells && !d.HasDefault(setting) {
		return n <= s.node.Limits().Value // another request may have raised it
	}
	// The state decides: an administrator's change may be on its way.
	r, err := s.node.Propose(ctx, command.ConfigureDefaults(&commandpb.Settings{MaxValueBytes: proto.Uint64(maxRequest)}))
	if err != nil || r.Err != nil {
		return false
	}
	if s.node.Limits().Value == maxRequest {
		s.Logger.Info("a client of etcd's API wrote a value above 1 MiB: the cluster takes values of up to 1.5 MiB now, as etcd does", "setting", setting)
	}
	return n <= s.node.Limits().Value
}

// largestValue is the length of the longest value that is put.
func largestValue(mutations []*commandpb.Mutation, t *commandpb.Txn) (n int) {
	for _, m := range mutations {
		n = max(n, len(m.GetPut()))
	}
	for _, o := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		n = max(n, len(o.GetMutation().GetPut()), largestValue(nil, o.GetTxn()))
	}
	return n
}
