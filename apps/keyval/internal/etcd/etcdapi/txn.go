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

func (s *Server) serveTxn(ctx context.Context, t *pb.TxnRequest) (*lazyAnswer, error) {
	c, err := s.txnCommand(t)
	if err != nil {
		return nil, err
	}
	carryOut, readOnly := s.propose, command.ReadsOnly(c.GetTxn())
	if readOnly {
		if err := s.barrierOrLeader(ctx, serializable(t)); err != nil {
			return nil, err
		}
		carryOut = s.runLocally
	}
	result, err := carryOut(ctx, c)
	if err != nil {
		return nil, err
	}
	a := s.answerWhole(t, &result)
	a.readOnly = readOnly
	return a, nil
}

// txnCommand validates t and returns its command.
func (s *Server) txnCommand(t *pb.TxnRequest) (*commandpb.Command, error) {
	if proto.Size(t) > s.maxMessage() { // the state machine checks only individual values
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

// withLargeAnswer returns the command for a transaction with the highest limit on its results.
// etcd has no limit.
func withLargeAnswer(t *commandpb.Txn) *commandpb.Command {
	t.LargeAnswer = true
	return &commandpb.Command{Op: &commandpb.Command_Txn{Txn: t}}
}

func (s *Server) answerWhole(t *pb.TxnRequest, result *fsm.Result) *lazyAnswer {
	a, now := new(lazyAnswer), &pb.ResponseHeader{Revision: etcdRevision(result.Revision)}
	whole := a.addTxn(t, result.Succeeded, result.Steps, &txnRevision{now, now})
	whole.Header, a.message = s.header(result.Revision), whole
	return a
}

// serializable reports whether all reads in both branches of t may be stale.
func serializable(t *pb.TxnRequest) bool {
	return !slices.ContainsFunc(slices.Concat(t.Success, t.Failure), func(o *pb.RequestOp) bool {
		if nested := o.GetRequestTxn(); nested != nil {
			return !serializable(nested)
		}
		return !o.GetRequestRange().GetSerializable()
	})
}

// runLocally evaluates a read-only command against this node's state, without a log entry.
func (s *Server) runLocally(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	u, err := callerIn(ctx).User(ctx)
	if err != nil {
		return fsm.Result{}, err
	}
	r := s.node.State().Look(command.As(c, u.ID()))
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

// scanOf converts a range request to a scan.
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
		scan.RefusedAfter = compactCommand(r.Revision + 1).GetCompact()
	}
	switch {
	case r.Revision == 1: // before the first write; to the node, revision 0 would mean the newest
		scan.To = scan.From
	case r.Revision > 1:
		scan.Revision = uint64(r.Revision) - 1
	}
	return scan
}

// selectionOf returns a selection that omits the keys that answerRange would drop.
func selectionOf(r *pb.RangeRequest) *commandpb.Selection {
	// The node's revisions are one lower, and no key has a revision below 1.
	from := func(least int64) uint64 { return uint64(max(least, 1) - 1) }
	below := func(limit int64) uint64 {
		if limit < 0 {
			return 1
		}
		return uint64(limit)
	}
	by := &commandpb.Selection{
		ModFrom: from(r.MinModRevision), ModBelow: below(r.MaxModRevision),
		CreateFrom: from(r.MinCreateRevision), CreateBelow: below(r.MaxCreateRevision),
		Order: orders[r.SortTarget], Descending: r.SortOrder == pb.RangeRequest_DESCEND, ValuesDropped: r.KeysOnly,
	}
	if r.Limit > 0 {
		by.Limit = uint64(r.Limit) + 1 // the extra key shows whether there are more
	}
	return by
}

var orders = map[pb.RangeRequest_SortTarget]commandpb.Selection_Order{
	pb.RangeRequest_VERSION: commandpb.Selection_ORDER_VERSION,
	pb.RangeRequest_CREATE:  commandpb.Selection_ORDER_CREATE_REVISION,
	pb.RangeRequest_MOD:     commandpb.Selection_ORDER_MOD_REVISION,
	pb.RangeRequest_VALUE:   commandpb.Selection_ORDER_VALUE,
}

// txnRevision holds the headers for a transaction's results. As in etcd, results before its
// first change have the previous revision.
type txnRevision struct{ before, now *pb.ResponseHeader }

func (r *txnRevision) change() {
	if r.now == r.before {
		r.now = &pb.ResponseHeader{Revision: r.before.Revision}
		r.before.Revision--
	}
}

// addTxn returns the response to t, which may be nested, and adds its keys to a.
func (a *lazyAnswer) addTxn(t *pb.TxnRequest, succeeded bool, steps []fsm.StepResult, at *txnRevision) *pb.TxnResponse {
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
			a.add(read.RangeResponse, read.items)
			one.Response = &pb.ResponseOp_ResponseRange{ResponseRange: read.RangeResponse}
		case *pb.RequestOp_RequestPut:
			at.change()
			put := &pb.PutResponse{Header: at.now}
			a.add(put, step.Previous)
			one.Response = &pb.ResponseOp_ResponsePut{ResponsePut: put}
		case *pb.RequestOp_RequestDeleteRange:
			if step.Deleted > 0 {
				at.change()
			}
			deletion := &pb.DeleteRangeResponse{Header: at.now, Deleted: int64(step.Deleted)}
			a.add(deletion, step.Previous)
			one.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deletion}
		case *pb.RequestOp_RequestTxn:
			one.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: a.addTxn(o.RequestTxn, step.Succeeded, step.Steps, at)}
		}
		answer.Responses[i] = one
	}
	return answer
}

// checkTxn rejects what etcd rejects: too many operations, where nested transactions share the
// outer limit, and malformed operations in either branch.
func checkTxn(t *pb.TxnRequest, limit int) error {
	n := max(len(t.Compare), len(t.Success), len(t.Failure))
	if n > limit {
		return rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range t.Compare {
		if len(c.Key) == 0 {
			return rpctypes.ErrGRPCEmptyKey
		}
	}
	for _, o := range slices.Concat(t.Success, t.Failure) {
		if err := checkOperation(o, limit-n); err != nil {
			return err
		}
	}
	return nil
}

func checkOperation(o *pb.RequestOp, limit int) error {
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
		return checkTxn(o.RequestTxn, limit)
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

// put records a put. It returns false if another operation also writes the key.
func (c *changes) put(key string) bool {
	if c.puts[key] || c.deletes(key) {
		return false
	}
	c.puts[key] = true
	return true
}

// changesOf rejects a branch that puts a key twice, or both puts and deletes it. Only one
// branch of a nested transaction runs, so both may put the same key. As in etcd, a deletion
// without an upper bound does not count, so a transaction can replace everything.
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

// add records the changes that a nested transaction may make.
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

// compareNumber builds a comparison with a number in etcd's terms, which exceeds the node's by
// ahead unless it is 0. No key has a negative number, or one from 1 to ahead.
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
