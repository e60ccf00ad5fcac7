package rewrite

import (
	"context"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// nestedOperations is how many operations all nested transactions can have together, unless
// max_operations is higher.
const nestedOperations = 1024

// Combine returns one transaction with all writes, or nil if none can hold them. It nests the writes
// that max_operations has no room for. Their own conditions have no room either, so guards replace them.
func Combine(writes []Change, guards []api.Compare, limits map[string]uint64) *api.TxnRequest {
	var rest []api.Operation
	for _, w := range writes {
		rest = append(rest, w.operation())
	}
	limit := int(limits["max_operations"])
	txn := &api.TxnRequest{Compare: guards}
	for room := max(nestedOperations, limit); len(txn.Success)+len(rest) > limit; {
		n := min(limit, room, len(rest))
		if n == 0 {
			return nil
		}
		txn.Success = append(txn.Success, api.Operation{Op: api.OpTxn, Txn: &api.TxnRequest{Success: rest[:n]}})
		rest, room = rest[n:], room-n
	}
	if txn.Success = append(txn.Success, rest...); requestBytes(txn) > transactionBytes {
		return nil
	}
	return txn
}

// Commit runs a transaction without a failure branch. It returns [client.ErrConflict] if a condition
// does not hold.
func Commit(ctx context.Context, s *session.Session, txn *api.TxnRequest) (revision uint64, err error) {
	done, err := s.Txn().If(txn.Compare...).Then(txn.Success...).Commit(ctx)
	if err == nil && !done.Succeeded {
		err = client.ErrConflict
	}
	return done.Revision, err
}
