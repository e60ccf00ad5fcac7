package rewrite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// transactionBytes is a little less than the smallest limit on a request's body.
const transactionBytes = 4<<20 - 4<<10

// A Change changes a key, provided that no other client has changed it since it was read.
type Change struct {
	Key       string
	Now, Want *api.KeyValue // nil if the key does not exist
}

// Condition holds as long as the key is unchanged.
func (w Change) Condition() api.Compare { return client.Unchanged(w.Key, ModRevision(w.Now)) }

func (w Change) operation() api.Operation {
	if w.Want == nil {
		return client.OpDelete(w.Key)
	}
	return client.OpPutVersion(w.Key, w.Want)
}

// requestBytes returns how much conditions and operations add to a transaction.
func requestBytes(parts ...any) int {
	encoded, _ := json.Marshal(parts) // the commit reports invalid ones
	return len(encoded)
}

// Divide puts writes into transactions, in order. If it takes several, why explains that.
func Divide(writes []Change, limits map[string]uint64) (batches [][]Change, why string, _ error) {
	size, total := 0, 0
	for _, w := range writes {
		if w.Want != nil && (uint64(len(w.Key)) > limits["max_key_bytes"] || uint64(len(w.Want.Value)) > limits["max_value_bytes"]) {
			return nil, "", fmt.Errorf("%s is too large: raise max_key_bytes or max_value_bytes with keyval settings", session.Cell(w.Key, len(w.Key)))
		}
		added := requestBytes(w.Condition(), w.operation())
		if n := len(batches); n == 0 || uint64(len(batches[n-1])) >= limits["max_operations"] || size+added > transactionBytes {
			batches, size = append(batches, nil), 0
		}
		size, total = size+added, total+added
		batches[len(batches)-1] = append(batches[len(batches)-1], w)
	}
	if total > transactionBytes {
		return batches, fmt.Sprintf("it takes %d transactions, because one holds at most 4MiB", len(batches)), nil
	}
	return batches, fmt.Sprintf("it takes %d transactions; one needs the setting max_operations=%d", len(batches), len(writes)), nil
}

// ConditionsThatFit returns as many further conditions as a batch's transaction has room for.
func ConditionsThatFit(conditions []api.Compare, batch []Change, limits map[string]uint64) []api.Compare {
	size := 0
	for _, w := range batch {
		size += requestBytes(w.Condition(), w.operation())
	}
	for i, c := range conditions {
		if size += requestBytes(c); size > transactionBytes || uint64(len(batch)+i) >= limits["max_operations"] {
			return conditions[:i]
		}
	}
	return conditions
}

// CommitRewrites writes a batch at one revision. It returns [client.ErrConflict] if a key has changed,
// or if one of the further conditions does not hold.
func CommitRewrites(ctx context.Context, s *session.Session, batch []Change, also ...api.Compare) (revision uint64, err error) {
	if w := batch[0]; len(batch)+len(also) == 1 && w.Want != nil { // it may be too large for a JSON request
		unchanged := client.IfAbsent()
		if w.Now != nil {
			unchanged = client.IfUnchanged(w.Now.ModRevision)
		}
		done, err := s.PutAlone(ctx, w.operation(), unchanged)
		return done.Revision, err
	}
	txn := s.Txn().If(also...)
	for _, w := range batch {
		txn.If(w.Condition()).Then(w.operation())
	}
	return Commit(ctx, txn)
}

// IsConflict reports whether a write definitely failed its condition.
func IsConflict(err error) bool {
	return errors.Is(err, client.ErrConflict) && !errors.Is(err, client.ErrUnknownOutcome)
}

// CheckGrowth refuses transactions that a quota might stop halfway.
func CheckGrowth(ctx context.Context, s *session.Session, batches [][]Change, limits map[string]uint64) error {
	quotas, _ := s.Quotas(ctx) // the cluster enforces them in any case
	for _, q := range quotas {
		if g := growth(batches, q.Prefix); exceeds(q.Keys, g.Keys, q.MaxKeys) || exceeds(q.Bytes, g.Bytes, q.MaxBytes) {
			return fmt.Errorf("the prefix %q needs a quota of about %d bytes and %s: raise it with keyval quota set",
				q.Prefix, q.Bytes+g.Bytes, session.KeyCount(uint64(q.Keys+g.Keys)))
		}
	}
	u, g := s.AnyStatus(ctx).Usage, growth(batches, "")
	if u == nil || u.QuotaBytes == 0 || g.Bytes == 0 {
		return nil
	}
	need := int64(u.StateBytes) + g.Bytes
	if len(batches) > 1 { // the reserve may admit only some of them
		need = need*100/max(1, 100-int64(limits["reserve_percent"])) + 1
	}
	if uint64(need) > u.QuotaBytes {
		return fmt.Errorf("the cluster needs a quota of about %d bytes: raise quota_bytes with keyval settings", need)
	}
	return nil
}

func exceeds(used, added int64, limit uint64) bool {
	return limit > 0 && added > 0 && uint64(used+added) > limit
}

// growth estimates the most that a prefix has grown after any of the transactions.
func growth(batches [][]Change, prefix string) (peak fsm.Usage) {
	// Quotas count 64 bytes for each key, and its revisions, for which this leaves room.
	const keyOverhead = 64 + 16
	var g fsm.Usage
	add := func(sign int64, kv *api.KeyValue) {
		if kv != nil && strings.HasPrefix(kv.Key, prefix) {
			g.Keys += sign
			g.Bytes += sign * int64(keyOverhead+len(kv.Key)+len(kv.Value))
		}
	}
	for _, batch := range batches {
		for _, w := range batch {
			add(1, w.Want)
			add(-1, w.Now)
		}
		peak.Keys, peak.Bytes = max(peak.Keys, g.Keys), max(peak.Bytes, g.Bytes)
	}
	return peak
}

// KeySet holds versions by key.
type KeySet map[string]*api.KeyValue

// Share returns kv, with the memory of the set's value if that is equal.
func (s KeySet) Share(kv api.KeyValue) *api.KeyValue {
	if known := s[kv.Key]; client.SameContents(known, &kv) {
		kv.Value = known.Value
	}
	return &kv
}

// ModRevision returns the revision of the last change to kv, or 0 for nil.
func ModRevision(kv *api.KeyValue) uint64 {
	if kv == nil {
		return 0
	}
	return kv.ModRevision
}

// IsLeased reports whether a difference concerns a key with a lease.
func IsLeased(d api.Difference) bool {
	return d.Before != nil && d.Before.Lease != "" || d.After != nil && d.After.Lease != ""
}
