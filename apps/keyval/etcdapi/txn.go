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

// Txn implements pb.KVServer.
func (s *Server) Txn(ctx context.Context, t *pb.TxnRequest) (*pb.TxnResponse, error) {
	c, err := s.transacting(t)
	if err != nil {
		return nil, err
	}
	carryOut := s.propose
	if command.ReadsOnly(c.GetTxn()) {
		if err := s.barrier(ctx, serializable(t)); err != nil {
			return nil, err
		}
		carryOut = s.look
	}
	result, err := carryOut(ctx, c)
	if err != nil {
		return nil, err
	}
	return s.answerWhole(t, &result), nil
}

// transacting is the command that carries out t.
func (s *Server) transacting(t *pb.TxnRequest) (*commandpb.Command, error) {
	if proto.Size(t) > s.maxMessage() { // the state looks at each value by itself
		return nil, rpctypes.ErrGRPCRequestTooLarge
	}
	if err := checkTxn(t, s.node.Limits().Operations); err != nil {
		return nil, err
	}
	for _, branch := range [][]*pb.RequestOp{t.Success, t.Failure} {
		if _, err := changesOf(branch); err != nil {
			return nil, err
		}
	}
	return withLargeAnswer(txnOf(t)), nil
}

// withLargeAnswer is the command of a transaction that can read as much as any can. etcd has no limit.
func withLargeAnswer(t *commandpb.Txn) *commandpb.Command {
	t.LargeAnswer = true
	return &commandpb.Command{Op: &commandpb.Command_Txn{Txn: t}}
}

func (s *Server) answerWhole(t *pb.TxnRequest, result *fsm.Result) *pb.TxnResponse {
	now := &pb.ResponseHeader{Revision: shown(result.Revision)}
	answer := answerTxn(t, result.Succeeded, result.Steps, &txnRevision{now, now})
	answer.Header = s.header(result.Revision)
	return answer
}

// serializable says whether all reads of t may be old, whichever branch is taken.
func serializable(t *pb.TxnRequest) bool {
	return !slices.ContainsFunc(slices.Concat(t.Success, t.Failure), func(o *pb.RequestOp) bool {
		if nested := o.GetRequestTxn(); nested != nil {
			return !serializable(nested)
		}
		return !o.GetRequestRange().GetSerializable()
	})
}

// look carries out in this node's state what needs no place in the log.
func (s *Server) look(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	u, err := callerIn(ctx).User(ctx)
	if err != nil {
		return fsm.Result{}, err
	}
	r := s.node.Look(command.As(c, u.ID()))
	return r, r.Err
}

func txnOf(t *pb.TxnRequest) *commandpb.Txn {
	m := &commandpb.Txn{
		Compare: make([]*commandpb.Compare, len(t.Compare)), Success: operationsOf(t.Success), Failure: operationsOf(t.Failure),
	}
	for i, c := range t.Compare {
		m.Compare[i] = comparisonOf(c)
	}
	return m
}

func operationsOf(branch []*pb.RequestOp) []*commandpb.Operation {
	all := make([]*commandpb.Operation, len(branch))
	for i, o := range branch {
		switch o := o.Request.(type) {
		case *pb.RequestOp_RequestRange:
			all[i] = command.Scan(scanOf(o.RequestRange))
		case *pb.RequestOp_RequestPut:
			all[i] = command.Do(putOf(o.RequestPut))
		case *pb.RequestOp_RequestDeleteRange:
			all[i] = command.Do(deletionOf(o.RequestDeleteRange))
		case *pb.RequestOp_RequestTxn:
			all[i] = command.Nested(txnOf(o.RequestTxn))
		}
	}
	return all
}

// scanOf reads what a range needs.
func scanOf(r *pb.RangeRequest) *commandpb.Scan {
	keys := rangeOf(r.Key, r.RangeEnd)
	scan := &commandpb.Scan{
		From: []byte(keys.From), To: []byte(keys.To),
		CountOnly: r.CountOnly, KeysOnly: r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE,
	}
	if inOrder(r) && !filters(r) {
		scan.Limit = uint64(max(0, r.Limit))
	} else {
		scan.Selection = selectionOf(r)
	}
	if r.Revision > 0 {
		scan.RefusedAfter = compacting(r.Revision + 1).GetCompact()
	}
	switch {
	case r.Revision == 1: // before the first write, where the node has the newest revision
		scan.To = scan.From
	case r.Revision > 1:
		scan.Revision = uint64(r.Revision) - 1
	}
	return scan
}

// selectionOf leaves out keys that answerRange would drop.
func selectionOf(r *pb.RangeRequest) *commandpb.Selection {
	// The node's revisions are one less, and no key has one below 1.
	from := func(least int64) uint64 { return uint64(max(least, 1) - 1) }
	below := func(most int64) uint64 {
		if most < 0 {
			return 1
		}
		return uint64(most)
	}
	by := &commandpb.Selection{
		ModFrom: from(r.MinModRevision), ModBelow: below(r.MaxModRevision),
		CreateFrom: from(r.MinCreateRevision), CreateBelow: below(r.MaxCreateRevision),
		Order: orders[r.SortTarget], Descending: r.SortOrder == pb.RangeRequest_DESCEND, ValuesDropped: r.KeysOnly,
	}
	if r.Limit > 0 {
		by.Limit = uint64(r.Limit) + 1 // which tells whether there are more
	}
	return by
}

var orders = map[pb.RangeRequest_SortTarget]commandpb.Selection_Order{
	pb.RangeRequest_VERSION: commandpb.Selection_ORDER_VERSION,
	pb.RangeRequest_CREATE:  commandpb.Selection_ORDER_CREATE_REVISION,
	pb.RangeRequest_MOD:     commandpb.Selection_ORDER_MOD_REVISION,
	pb.RangeRequest_VALUE:   commandpb.Selection_ORDER_VALUE,
}

// txnRevision has the headers of what a transaction answers. As in etcd, what comes before its first
// change has the revision of before.
type txnRevision struct{ before, now *pb.ResponseHeader }

func (r *txnRevision) change() {
	if r.now == r.before {
		r.now = &pb.ResponseHeader{Revision: r.before.Revision}
		r.before.Revision--
	}
}

// answerTxn is the answer to t, or to one within it.
func answerTxn(t *pb.TxnRequest, succeeded bool, steps []fsm.StepResult, at *txnRevision) *pb.TxnResponse {
	branch := t.Success
	if !succeeded {
		branch = t.Failure
	}
	answer := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Succeeded: succeeded, Responses: make([]*pb.ResponseOp, len(branch))}
	for i, o := range branch {
		step, one := &steps[i], &pb.ResponseOp{}
		switch o := o.Request.(type) {
		case *pb.RequestOp_RequestRange:
			read := answerRange(o.RequestRange, step.Items, step.Count)
			read.Header = at.now
			one.Response = &pb.ResponseOp_ResponseRange{ResponseRange: read}
		case *pb.RequestOp_RequestPut:
			at.change()
			put := &pb.PutResponse{Header: at.now}
			if len(step.Previous) > 0 {
				put.PrevKv = keyValue(&step.Previous[0])
			}
			one.Response = &pb.ResponseOp_ResponsePut{ResponsePut: put}
		case *pb.RequestOp_RequestDeleteRange:
			if step.Deleted > 0 {
				at.change()
			}
			one.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{
				Header: at.now, Deleted: int64(step.Deleted), PrevKvs: keyValues(step.Previous),
			}}
		case *pb.RequestOp_RequestTxn:
			one.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: answerTxn(o.RequestTxn, step.Succeeded, step.Steps, at)}
		}
		answer.Responses[i] = one
	}
	return answer
}
