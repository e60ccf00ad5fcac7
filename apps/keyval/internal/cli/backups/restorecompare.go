package backups

import (
	"context"
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/replace"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// compare merges the keys of the backup with those of the cluster. Both come in ascending order.
func (r *restorer) compare(ctx context.Context) (c replace.KeyChanges, used *backupUsage, err error) {
	used = newBackupUsage(r.limits.After(r.Backup, r.Options.Exact).Quotas)
	next, stop := iter.Pull2(r.List(ctx, client.Prefix(""), client.PageSize(session.PageSize), client.Linearizable()))
	defer stop()
	var listed []api.KeyValue
	// skipTo counts the cluster's keys before key as deleted, or all of them if key is empty.
	skipTo := func(key string) error {
		for {
			for ; len(listed) > 0; listed = listed[1:] {
				if key != "" && listed[0].Key >= key {
					return nil
				}
				c.Deleted++
			}
			page, err, more := next()
			if err != nil || !more {
				return err
			}
			listed = page.Items
		}
	}
	used.bytes, err = fsm.DigestKeys(func() (io.Reader, error) { return r.reread(ctx) }, func(k fsm.KeyDigest) error {
		used.add(k)
		switch err := skipTo(k.Key); {
		case err != nil:
			return err
		case len(listed) == 0 || listed[0].Key != k.Key:
			c.Added++
		case k.HasValue(listed[0].Value):
			c.Same, listed = c.Same+1, listed[1:]
		default:
			c.Changed, listed = c.Changed+1, listed[1:]
		}
		return nil
	})
	if err == nil {
		err = skipTo("")
	}
	return c, used, err
}

// backupUsage is what a backup counts toward the quotas.
type backupUsage struct {
	bytes    uint64
	prefixes map[string]*fsm.Usage
	lengths  []int // of the prefixes, without duplicates
}

func newBackupUsage(quotas []fsm.Quota) *backupUsage {
	prefixes, lengths := map[string]*fsm.Usage{}, map[int]bool{}
	for _, q := range quotas {
		prefixes[q.Prefix], lengths[len(q.Prefix)] = new(fsm.Usage), true
	}
	return &backupUsage{prefixes: prefixes, lengths: slices.Sorted(maps.Keys(lengths))}
}

func (b *backupUsage) add(k fsm.KeyDigest) {
	for _, n := range b.lengths {
		if n > len(k.Key) {
			return
		}
		if u := b.prefixes[k.Key[:n]]; u != nil {
			u.Keys++
			u.Bytes += k.Bytes
		}
	}
}
