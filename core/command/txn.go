package command

import pb "github.com/forkbikash/keyval/core/command/commandpb"

// Txn returns a command that applies success if every comparison holds, else failure, atomically
// and at one revision.
func Txn(compare []*pb.Compare, success, failure []*pb.Operation) *pb.Command {
	return &pb.Command{Op: &pb.Command_Txn{Txn: &pb.Txn{Compare: compare, Success: success, Failure: failure}}}
}

// Do returns a transaction operation that applies a mutation.
func Do(m *pb.Mutation) *pb.Operation {
	return &pb.Operation{Step: &pb.Operation_Mutation{Mutation: m}}
}

// Get returns a transaction operation that reads key, as the earlier operations left it.
func Get(key []byte) *pb.Operation {
	return &pb.Operation{Step: &pb.Operation_Get{Get: key}}
}

// The relations that a comparison can test.
const (
	Equal    = pb.Compare_RELATION_EQUAL
	NotEqual = pb.Compare_RELATION_NOT_EQUAL
	Less     = pb.Compare_RELATION_LESS
	Greater  = pb.Compare_RELATION_GREATER
)

// CompareValue compares key's value, byte by byte. It never holds for a key that
// does not exist.
func CompareValue(key []byte, r pb.Compare_Relation, value []byte) *pb.Compare {
	if value == nil {
		value = []byte{}
	}
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_Value{Value: value}}
}

// CompareVersion compares the number of writes since key was created, 0 for a
// key that does not exist.
func CompareVersion(key []byte, r pb.Compare_Relation, version uint64) *pb.Compare {
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_Version{Version: version}}
}

// CompareCreateRevision compares the revision that created key, 0 for a key that
// does not exist.
func CompareCreateRevision(key []byte, r pb.Compare_Relation, revision uint64) *pb.Compare {
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_CreateRevision{CreateRevision: revision}}
}

// CompareModRevision compares the revision that wrote key last, 0 for a key that
// does not exist.
func CompareModRevision(key []byte, r pb.Compare_Relation, revision uint64) *pb.Compare {
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_ModRevision{ModRevision: revision}}
}

// CompareExists compares whether key exists; false is less than true.
func CompareExists(key []byte, r pb.Compare_Relation, exists bool) *pb.Compare {
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_Exists{Exists: exists}}
}

// CompareLease compares the lease that key is attached to, 0 for none.
func CompareLease(key []byte, r pb.Compare_Relation, lease uint64) *pb.Compare {
	return &pb.Compare{Key: key, Relation: r, Target: &pb.Compare_Lease{Lease: lease}}
}

// ForAll extends a comparison to all keys from its own key, which may be empty, up to but excluding
// to. An empty to means no upper bound.
func ForAll(c *pb.Compare, to []byte) *pb.Compare {
	c.All = &pb.KeysBelow{To: to}
	return c
}

// Scan returns a transaction operation that reads a range of keys.
func Scan(of *pb.Scan) *pb.Operation { return &pb.Operation{Step: &pb.Operation_Scan{Scan: of}} }

// Nested returns an operation that runs t inside another transaction.
func Nested(t *pb.Txn) *pb.Operation { return &pb.Operation{Step: &pb.Operation_Txn{Txn: t}} }

// Compact returns a command that discards the history before a revision.
func Compact(revision uint64) *pb.Command {
	return &pb.Command{Op: &pb.Command_Compact{Compact: &pb.Compact{Revision: revision}}}
}

// CompactAsEtcd is like [Compact], for a client of etcd's API: see fsm.State.CompactedAsEtcd.
func CompactAsEtcd(revision uint64) *pb.Command {
	const allLossless = 3
	return &pb.Command{Op: &pb.Command_Compact{Compact: &pb.Compact{Revision: revision, Lossless: allLossless}}}
}

// CompactLossless returns a command that records a compaction with nothing to discard. Such
// compactions are numbered from 1, and the numbers must increase.
func CompactLossless(number uint32) *pb.Command {
	return &pb.Command{Op: &pb.Command_Compact{Compact: &pb.Compact{Lossless: number}}}
}

// RenewHistoryHold returns a command that begins or renews the hold on the history, as a compaction
// does. Package fsm describes the hold.
func RenewHistoryHold() *pb.Command {
	return holdHistory(&pb.HoldHistory{Change: &pb.HoldHistory_Renew{Renew: &pb.Noop{}}})
}

// ReleaseHistoryHold returns a command that ends the hold on the history, if it was last renewed at
// the given revision.
func ReleaseHistoryHold(renewed uint64) *pb.Command {
	return holdHistory(&pb.HoldHistory{Change: &pb.HoldHistory_Release{Release: renewed}})
}

// CapHistoryHold returns a command that caps the size of a held history. Zero removes the cap.
func CapHistoryHold(maxBytes uint64) *pb.Command {
	return holdHistory(&pb.HoldHistory{Change: &pb.HoldHistory_MaxBytes{MaxBytes: maxBytes}})
}

func holdHistory(h *pb.HoldHistory) *pb.Command {
	return &pb.Command{Op: &pb.Command_HoldHistory{HoldHistory: h}}
}

// ReadsOnly reports whether t changes nothing, whichever branch is taken.
func ReadsOnly(t *pb.Txn) bool {
	for _, branch := range [][]*pb.Operation{t.GetSuccess(), t.GetFailure()} {
		for _, o := range branch {
			if o.GetMutation() != nil || o.GetTxn() != nil && !ReadsOnly(o.GetTxn()) {
				return false
			}
		}
	}
	return true
}
