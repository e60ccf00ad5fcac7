package rewrite

import (
	"context"
	"slices"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// Combine returns one bulk transaction with all writes, or nil if they do not fit into a request or the
// cluster's format has none. Their own conditions have no room, so guards replace them. A format of 0 is
// unknown, and left to the cluster.
func Combine(c *client.Client, writes []Change, guards []api.Compare, format uint32) *client.Txn {
	var operations []api.Operation
	least := 0
	for _, w := range writes {
		o := w.operation()
		if least += len(o.Key) + len(o.Value); least > transactionBytes { // spares encoding all of them
			return nil
		}
		operations = append(operations, o)
	}
	if format != 0 && format < api.BulkVersion || requestBytes(guards, operations) > transactionBytes {
		return nil
	}
	return c.Txn().Bulk().If(guards...).Then(operations...)
}

// Guards returns conditions that hold unless one of the keys own was written after a revision. Each covers a
// range between the others, which may change at any rate. Both lists are sorted. A deletion passes unnoticed.
func Guards(own, others []string, revision uint64) (guards []api.Compare) {
	for len(own) > 0 {
		n := len(own)
		if next, _ := slices.BinarySearch(others, own[0]+"\x00"); next < len(others) {
			n, _ = slices.BinarySearch(own, others[next])
		}
		guards = append(guards, api.Compare{Key: own[0], To: own[n-1] + "\x00", All: true, Target: api.TargetModRevision, Op: api.Less, Number: revision + 1})
		own = own[n:]
	}
	return guards
}

// JoinGuards returns at most limit guards that cover the given ones, and some of the keys between them.
func JoinGuards(guards []api.Compare, limit int) (joined []api.Compare) {
	for part := range slices.Chunk(guards, max(1, (len(guards)+limit-1)/limit)) {
		joined = append(joined, part[0])
		joined[len(joined)-1].To = part[len(part)-1].To
	}
	return joined
}

// CanRevert reports whether keyval revert -change can undo writes that were committed at a revision.
func CanRevert(writes []Change, revision uint64, limits map[string]uint64, format uint32) bool {
	if format >= api.RevertChangeVersion {
		return true
	}
	var back []Change
	for _, w := range writes {
		back = append(back, Change{Key: w.Key, Now: &api.KeyValue{ModRevision: revision}, Want: w.Now})
	}
	batches, _, _ := Divide(back, limits)
	return len(batches) == 1
}

// Commit runs a transaction without a failure branch. It returns [client.ErrConflict] if a condition
// does not hold.
func Commit(ctx context.Context, txn *client.Txn) (revision uint64, err error) {
	done, err := txn.Commit(ctx)
	if err == nil && !done.Succeeded {
		err = client.ErrConflict
	}
	return done.Revision, err
}
