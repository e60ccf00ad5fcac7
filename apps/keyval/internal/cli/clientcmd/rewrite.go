package clientcmd

// This file fits the writes of an import, or of a revert from an archive, into the cluster's limits.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// transactionBytes is a little less than the smallest limit on a request's body.
const transactionBytes = 4<<20 - 4<<10

// A rewrite changes a key, provided that no other client has changed it since it was read.
type rewrite struct {
	key       string
	now, want *api.KeyValue // nil if the key does not exist
}

func (w rewrite) condition() api.Compare { return client.Unchanged(w.key, modRevision(w.now)) }

func (w rewrite) operation() api.Operation {
	if w.want == nil {
		return client.OpDelete(w.key)
	}
	return client.OpPut(w.key, w.want.Value)
}

// requestBytes returns how much conditions and operations add to a transaction.
func requestBytes(parts ...any) int {
	encoded, _ := json.Marshal(parts) // the commit reports invalid ones
	return len(encoded)
}

// divide puts writes into transactions, in order. If it takes several, why explains that.
func divide(writes []rewrite, limits map[string]uint64) (batches [][]rewrite, why string, _ error) {
	size, total := 0, 0
	for _, w := range writes {
		if w.want != nil && (uint64(len(w.key)) > limits["max_key_bytes"] || uint64(len(w.want.Value)) > limits["max_value_bytes"]) {
			return nil, "", fmt.Errorf("%s is too large: raise max_key_bytes or max_value_bytes with keyval settings", cell(w.key, len(w.key)))
		}
		added := requestBytes(w.condition(), w.operation())
		if n := len(batches); n == 0 || uint64(len(batches[n-1])) >= limits["max_operations"] || size+added > transactionBytes {
			batches, size = append(batches, nil), 0
		}
		size, total = size+added, total+added
		batches[len(batches)-1] = append(batches[len(batches)-1], w)
	}
	if total > transactionBytes {
		return batches, fmt.Sprintf("it takes %d transactions, because one holds at most 4MiB", len(batches)), nil
	}
	return batches, fmt.Sprintf("it takes %d transactions; to make it one, first run keyval settings max_operations=%d", len(batches), len(writes)), nil
}

// conditionsThatFit returns as many further conditions as a batch's transaction has room for.
func conditionsThatFit(conditions []api.Compare, batch []rewrite, limits map[string]uint64) []api.Compare {
	size := 0
	for _, w := range batch {
		size += requestBytes(w.condition(), w.operation())
	}
	for i, c := range conditions {
		if size += requestBytes(c); size > transactionBytes || uint64(len(batch)+i) >= limits["max_operations"] {
			return conditions[:i]
		}
	}
	return conditions
}

// commitRewrites writes a batch at one revision. It returns [client.ErrConflict] if a key has changed,
// or if one of the further conditions does not hold.
func (s *session) commitRewrites(ctx context.Context, batch []rewrite, also ...api.Compare) (revision uint64, err error) {
	if w := batch[0]; len(batch)+len(also) == 1 && w.want != nil { // it may be too large for a JSON request
		unchanged := client.IfAbsent()
		if w.now != nil {
			unchanged = client.IfUnchanged(w.now.ModRevision)
		}
		done, err := s.Put(ctx, w.key, w.want.Value, unchanged)
		return done.Revision, err
	}
	txn := s.Txn().If(also...)
	for _, w := range batch {
		txn.If(w.condition()).Then(w.operation())
	}
	done, err := txn.Commit(ctx)
	if err == nil && !done.Succeeded {
		err = client.ErrConflict
	}
	return done.Revision, err
}

// isConflict reports whether a write definitely failed its condition.
func isConflict(err error) bool {
	return errors.Is(err, client.ErrConflict) && !errors.Is(err, client.ErrUnknownOutcome)
}

// checkGrowth refuses transactions that a quota might stop halfway.
func (s *session) checkGrowth(ctx context.Context, batches [][]rewrite, limits map[string]uint64) error {
	quotas, _ := s.Quotas(ctx) // the cluster enforces them in any case
	for _, q := range quotas {
		if g := growth(batches, q.Prefix); exceeds(q.Keys, g.Keys, q.MaxKeys) || exceeds(q.Bytes, g.Bytes, q.MaxBytes) {
			return fmt.Errorf("the prefix %q needs a quota of about %d bytes and %s: raise it with keyval quota set",
				q.Prefix, q.Bytes+g.Bytes, keyCount(uint64(q.Keys+g.Keys)))
		}
	}
	u, g := s.anyStatus(ctx).Usage, growth(batches, "")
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
func growth(batches [][]rewrite, prefix string) (peak fsm.Usage) {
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
			add(1, w.want)
			add(-1, w.now)
		}
		peak.Keys, peak.Bytes = max(peak.Keys, g.Keys), max(peak.Bytes, g.Bytes)
	}
	return peak
}
