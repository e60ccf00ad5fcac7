package clientcmd

// This file fits a revert from an archive into the cluster's limits.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// transactionBytes is a little less than the smallest limit on a request's body.
const transactionBytes = 4<<20 - 4<<10

// plan divides the differences into transactions. Deletions come first, because they free quota. The other
// keys follow in the order of their creation, so that an owner returns before what depends on it.
func (r *archiveReverter) plan(differences []api.Difference, limits map[string]uint64) (batches [][]api.Difference, err error) {
	writes := slices.DeleteFunc(slices.Clone(differences), isLeased)
	r.done.Skipped = uint64(len(differences) - len(writes))
	created := func(d api.Difference) uint64 { return cmp.Or(d.Before, &api.KeyValue{}).CreateRevision }
	slices.SortStableFunc(writes, func(a, b api.Difference) int { return cmp.Compare(created(a), created(b)) })
	size, total := 0, 0
	for _, d := range writes {
		if d.Before != nil && (uint64(len(d.Key)) > limits["max_key_bytes"] || uint64(len(d.Before.Value)) > limits["max_value_bytes"]) {
			return nil, fmt.Errorf("nothing was reverted, because %s is too large: raise max_key_bytes or max_value_bytes with keyval settings", cell(d.Key, len(d.Key)))
		}
		encoded, err := json.Marshal([]any{client.Unchanged(d.Key, modRevision(d.After)), revertOperation(d)})
		if err != nil {
			return nil, err
		}
		if n := len(batches); n == 0 || uint64(len(batches[n-1])) >= limits["max_operations"] || size+len(encoded) > transactionBytes {
			batches, size = append(batches, nil), 0
		}
		size, total = size+len(encoded), total+len(encoded)
		batches[len(batches)-1] = append(batches[len(batches)-1], d)
	}
	switch {
	case len(batches) <= 1:
	case total > transactionBytes:
		r.note("warning: this revert is not atomic: it takes %d transactions, because one holds at most 4MiB", len(batches))
	default:
		r.note("warning: this revert is not atomic: it takes %d transactions; to make it one, first run keyval settings max_operations=%d", len(batches), len(writes))
	}
	return batches, nil
}

// checkQuotas refuses a revert that a quota might stop halfway.
func (r *archiveReverter) checkQuotas(ctx context.Context, batches [][]api.Difference, reservePercent int64) error {
	quotas, _ := r.Quotas(ctx) // an older release has none
	for _, q := range quotas {
		if g := growth(batches, q.Prefix); exceeds(q.Keys, g.Keys, q.MaxKeys) || exceeds(q.Bytes, g.Bytes, q.MaxBytes) {
			return fmt.Errorf("nothing was reverted, because the prefix %q needs a quota of about %d bytes and %s: raise it with keyval quota set",
				q.Prefix, q.Bytes+g.Bytes, keyCount(uint64(q.Keys+g.Keys)))
		}
	}
	u, g := r.anyStatus(ctx).Usage, growth(batches, "")
	if u == nil || u.QuotaBytes == 0 || g.Bytes == 0 {
		return nil
	}
	need := int64(u.StateBytes) + g.Bytes
	if len(batches) > 1 { // the reserve may admit only some of them
		need = need*100/max(1, 100-reservePercent) + 1
	}
	if uint64(need) > u.QuotaBytes {
		return fmt.Errorf("nothing was reverted, because the cluster needs a quota of about %d bytes: raise quota_bytes with keyval settings", need)
	}
	return nil
}

func exceeds(used, added int64, limit uint64) bool {
	return limit > 0 && added > 0 && uint64(used+added) > limit
}

// growth estimates the most that a prefix has grown after any of the transactions.
func growth(batches [][]api.Difference, prefix string) (peak fsm.Usage) {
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
		for _, d := range batch {
			add(1, d.Before)
			add(-1, d.After)
		}
		peak.Keys, peak.Bytes = max(peak.Keys, g.Keys), max(peak.Bytes, g.Bytes)
	}
	return peak
}
