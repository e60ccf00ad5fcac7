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

// mutationCommand returns the command for one mutation.
func mutationCommand(m *commandpb.Mutation) *commandpb.Command {
	if !m.Previous && !m.KeepValue && !m.KeepLease {
		return command.Write(m)
	}
	return withLargeAnswer(&commandpb.Txn{Success: []*commandpb.Operation{command.Do(m)}})
}

// previousOf returns the versions that a mutation replaced, if its command asked for them.
func previousOf(r *fsm.Result) []fsm.KeyValue {
	if len(r.Steps) == 0 {
		return nil
	}
	return r.Steps[0].Previous
}

func (s *Server) servePut(ctx context.Context, r *pb.PutRequest) (*lazyAnswer, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	result, err := s.propose(ctx, mutationCommand(putOf(r)))
	if err != nil {
		return nil, err
	}
	return s.answerPut(&result), nil
}

func (s *Server) answerPut(result *fsm.Result) *lazyAnswer {
	return lazily(&pb.PutResponse{Header: s.header(result.Revision)}, previousOf(result))
}

func (s *Server) serveDeletion(ctx context.Context, r *pb.DeleteRangeRequest) (*lazyAnswer, error) {
	if len(r.Key) == 0 {
		return nil, rpctypes.ErrGRPCEmptyKey
	}
	result, err := s.propose(ctx, mutationCommand(deletionOf(r)))
	if err != nil {
		return nil, err
	}
	return s.answerDeletion(&result), nil
}

func (s *Server) answerDeletion(result *fsm.Result) *lazyAnswer {
	return lazily(&pb.DeleteRangeResponse{Header: s.header(result.Revision), Deleted: int64(result.Deleted)}, previousOf(result))
}

// Compact implements pb.KVServer.
func (s *Server) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	switch {
	case r.Revision > etcdRevision(s.node.Revision()):
		if err := s.barrier(ctx, false); err != nil {
			return nil, err
		}
		if r.Revision > etcdRevision(s.node.Revision()) {
			return nil, fsm.ErrFutureRevision
		}
	case r.Revision <= min(2, s.compacted()): // the state machine rejects the others, and renews the hold
		return nil, &fsm.CompactedError{Oldest: s.node.State().Oldest()}
	}
	result, err := s.propose(ctx, compactCommand(r.Revision))
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: s.header(result.Revision)}, nil
}

// Command converts a forwarded call to a command and a function that encodes the response: see
// [service.Calls]. It returns nil for calls that are more than one command, and for invalid
// ones.
func (s *Server) Command(name string, request []byte) (*commandpb.Command, func(*fsm.Result) []byte) {
	if s.holdsWrites() {
		return nil, nil
	}
	switch name {
	case "/etcdserverpb.KV/Put":
		r := new(pb.PutRequest)
		if proto.Unmarshal(request, r) == nil && checkPut(r) == nil {
			return mutationCommand(putOf(r)), func(result *fsm.Result) []byte { return s.answerPut(result).bytes() }
		}
	case "/etcdserverpb.KV/DeleteRange":
		r := new(pb.DeleteRangeRequest)
		if proto.Unmarshal(request, r) == nil && len(r.Key) > 0 {
			return mutationCommand(deletionOf(r)), func(result *fsm.Result) []byte { return s.answerDeletion(result).bytes() }
		}
	case "/etcdserverpb.KV/Txn":
		t := new(pb.TxnRequest)
		if s.unmarshal(request, t) != nil {
			return nil, nil
		}
		if c, err := s.txnCommand(t); err == nil && !command.ReadsOnly(c.GetTxn()) {
			return c, func(result *fsm.Result) []byte { return s.answerWhole(t, result).bytes() }
		}
	}
	return nil, nil
}

// initialValue is the limit on a value's size while the setting max_value_bytes is unchanged.
const initialValue = 1 << 20

// maxValue is the highest limit that can be set.
const maxValue = 32 << 20

// maxMessage returns the size limit of a request, which is also the size at which a watch
// response is fragmented for clients that ask for that.
func (s *Server) maxMessage() int { return max(maxRequest, s.node.Limits().Value) + maxOverhead }

// allowLarger raises the cluster's value size limit to etcd's if c needs that and the limit
// was never set. It changes the setting rather than the default, because replicas of earlier
// releases would not share a new default. It reports whether the values of c fit now.
func (s *Server) allowLarger(ctx context.Context, c *commandpb.Command) bool {
	const setting = "max_value_bytes"
	n := largestValue(c.GetWrite().GetMutations(), c.GetTxn())
	if n <= initialValue || n > maxRequest {
		return false
	}
	if s.node.Limits().Value != initialValue || !s.node.State().HasDefault(setting) {
		return n <= s.node.Limits().Value // another request may have raised it
	}
	// The state machine decides, because an administrator's change may be in flight.
	r, err := s.node.Propose(ctx, command.ConfigureDefaults(&commandpb.Settings{MaxValueBytes: proto.Uint64(maxRequest)}))
	if err != nil || r.Err != nil {
		return false
	}
	if s.node.Limits().Value == maxRequest {
		s.Logger.Info("a client of etcd's API wrote a value above 1 MiB: the cluster now accepts values of up to 1.5 MiB, as etcd does", "setting", setting)
	}
	return n <= s.node.Limits().Value
}

// largestValue returns the length of the longest value that is put.
func largestValue(mutations []*commandpb.Mutation, t *commandpb.Txn) (n int) {
	for _, m := range mutations {
		n = max(n, len(m.GetPut()))
	}
	for _, o := range slices.Concat(t.GetSuccess(), t.GetFailure()) {
		n = max(n, len(o.GetMutation().GetPut()), largestValue(nil, o.GetTxn()))
	}
	return n
}
