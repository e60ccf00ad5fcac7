package etcdapi

import (
	"bytes"
	"context"
	"math"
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

// checkTxn refuses what etcd does: too many operations, where those of a transaction within another
// share its limit, and what is malformed, in whichever branch.
func checkTxn(t *pb.TxnRequest, most int) error {
	n := max(len(t.Compare), len(t.Success), len(t.Failure))
	if n > most {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range t.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, o := range slices.Concat(t.Success, t.Failure) {
		if err := checkOperation(o, most-n); err != nil {
			return err
		}
	}
	return nil
}

func checkOperation(o *pb.RequestOp, most int) error {
	switch o := o.Request.(type) {
	case *pb.RequestOp_RequestRange:
		return checkRange(o.RequestRange)
	case *pb.RequestOp_RequestPut:
		return checkPut(o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		if len(o.RequestDeleteRange.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
		return nil
	case *pb.RequestOp_RequestTxn:
		return checkTxn(o.RequestTxn, most)
	}
	return rpctypes.ErrGRPCKeyNotFound // as etcd answers an operation without a request
}

// changes are the keys that operations put, and the ranges that they delete.
type changes struct {
	puts      map[string]bool
	deletions []fsm.Range
}

func (c *changes) deletes(key string) bool {
	return slices.ContainsFunc(c.deletions, func(r fsm.Range) bool { return r.Contains(key) })
}

// put is false if the key is written by another operation, too.
func (c *changes) put(key string) bool {
	if c.puts[key] || c.deletes(key) {
		return false
	}
	c.puts[key] = true
	return true
}

// changesOf refuses a branch that puts a key twice, or puts one that it deletes. Only one branch of a
// transaction within it is taken, so both may put the same key. As in etcd, a deletion of all keys from
// one on does not count: so a transaction can replace everything.
func changesOf(branch []*pb.RequestOp) (*changes, error) {
	all := &changes{puts: map[string]bool{}}
	for _, o := range branch {
		if d := o.GetRequestDeleteRange(); d != nil && !bytes.Equal(d.RangeEnd, allFrom) {
			all.deletions = append(all.deletions, rangeOf(d.Key, d.RangeEnd))
		}
	}
	for _, o := range branch {
		if t := o.GetRequestTxn(); t != nil {
			if err := all.add(t); err != nil {
				return nil, err
			}
		}
	}
	for _, o := range branch {
		if p := o.GetRequestPut(); p != nil && !all.put(string(p.Key)) {
			return nil, rpctypes.ErrGRPCDuplicateKey
		}
	}
	return all, nil
}

// add adds what a transaction within the branch may do.
func (c *changes) add(t *pb.TxnRequest) error {
	success, err := changesOf(t.Success)
	if err != nil {
		return err
	}
	failure, err := changesOf(t.Failure)
	if err != nil {
		return err
	}
	for key := range success.puts {
		if !c.put(key) {
			return rpctypes.ErrGRPCDuplicateKey
		}
	}
	for key := range failure.puts {
		if !success.puts[key] && !c.put(key) {
			return rpctypes.ErrGRPCDuplicateKey
		}
	}
	c.deletions = slices.Concat(c.deletions, success.deletions, failure.deletions)
	return nil
}

var relations = map[pb.Compare_CompareResult]commandpb.Compare_Relation{
	pb.Compare_EQUAL: command.Equal, pb.Compare_NOT_EQUAL: command.NotEqual,
	pb.Compare_GREATER: command.Greater, pb.Compare_LESS: command.Less,
}

func comparisonOf(c *pb.Compare) *commandpb.Compare {
	var m *commandpb.Compare
	switch relation := relations[c.Result]; c.Target {
	case pb.Compare_VERSION:
		m = compareNumber(command.CompareVersion, c.Key, relation, c.GetVersion(), 0)
	case pb.Compare_CREATE:
		m = compareNumber(command.CompareCreateRevision, c.Key, relation, c.GetCreateRevision(), 1)
	case pb.Compare_MOD:
		m = compareNumber(command.CompareModRevision, c.Key, relation, c.GetModRevision(), 1)
	case pb.Compare_LEASE:
		m = compareNumber(command.CompareLease, c.Key, relation, c.GetLease(), 0)
	default:
		m = command.CompareValue(c.Key, relation, c.GetValue())
	}
	if len(c.RangeEnd) > 0 {
		keys := rangeOf(c.Key, c.RangeEnd)
		m = command.ForAll(m, []byte(keys.To))
	}
	return m
}

// compareNumber compares with a number of etcd's, which is more than that of the node by ahead
// wherever it is not 0. No key has a negative one, nor those from 1 to ahead.
func compareNumber(with func([]byte, commandpb.Compare_Relation, uint64) *commandpb.Compare, key []byte, relation commandpb.Compare_Relation, number, ahead int64) *commandpb.Compare {
	switch {
	case number == 0:
		return with(key, relation, 0)
	case number > ahead:
		return with(key, relation, uint64(number-ahead))
	}
	switch relation {
	case command.NotEqual:
		return with(key, relation, math.MaxUint64)
	case command.Equal:
		return with(key, command.Less, 0)
	case command.Greater:
		if number < 0 {
			return with(key, command.Less, math.MaxUint64)
		}
		return with(key, relation, 0)
	}
	if number < 0 {
		return with(key, command.Less, 0)
	}
	return with(key, command.Equal, 0)
}
