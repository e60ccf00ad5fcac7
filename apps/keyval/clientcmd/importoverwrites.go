package clientcmd

// This file tells what an import without a prefix overwrites. Such an import streams files of any size,
// needs no permission to read, and has a dry run without a cluster. So the comparison is bounded, and
// its failure is only a note.

import (
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/forkbikash/keyval/apps/keyval/interchange"
	"github.com/forkbikash/keyval/client"
)

const (
	comparedKeys   = 1000
	compareReaders = 16
	compareTimeout = 5 * time.Second
)

// valueHashes holds the hashes of a file's first values, by key.
type valueHashes struct {
	byKey map[string][sha256.Size]byte
	more  bool // the file has other keys too
}

func (h *valueHashes) add(item interchange.Item) {
	if h.byKey == nil {
		h.byKey = map[string][sha256.Size]byte{}
	}
	if _, again := h.byKey[item.Key]; again || len(h.byKey) < comparedKeys {
		h.byKey[item.Key] = sha256.Sum256(item.Value)
	} else {
		h.more = true
	}
}

// noteOverwrites names the keys that the import has changed or, before it has written any, would change.
func (i *importer) noteOverwrites(ctx context.Context) {
	verb, options := "would overwrite", []client.ReadOption{client.Linearizable()}
	first := i.batch.written.first
	if first == 1 { // the cluster was empty
		return
	}
	if first > 1 {
		verb, options = "overwrote", append(options, client.AtRevision(first-1))
	}
	added, changed, err := i.compareHashes(ctx, options)
	switch {
	case err != nil:
		i.note("cannot tell which keys this import %s: %v", verb, failure(ctx, err))
		return
	case len(changed) > 0:
		i.note("warning: this import %s %s (%s)", verb, firstKeyNames(changed), changeCounts(added, len(changed), len(i.hashes.byKey)-added-len(changed)))
	}
	if i.hashes.more {
		i.note("only the first %d keys were compared with the cluster's", comparedKeys)
	}
	if first > 1 && (len(changed) > 0 || i.hashes.more) {
		i.note("to get an earlier value back, run keyval revert KEY -to r%d; to keep files apart, import each with a -prefix", first-1)
	}
}

// compareHashes reads each key alone, because the range between them may be large or forbidden.
func (i *importer) compareHashes(ctx context.Context, options []client.ReadOption) (added int, changed []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, min(i.timeout, compareTimeout))
	defer cancel()
	keys := slices.Sorted(maps.Keys(i.hashes.byKey))
	found := make([]struct{ exists, same bool }, len(keys))
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(compareReaders)
	for n, key := range keys {
		readers.Go(func() error {
			for page, err := range i.List(ctx, client.Key(key), options...) { // Get omits the lease
				if err != nil {
					return err
				}
				for _, kv := range page.Items {
					found[n].exists, found[n].same = true, kv.Lease == "" && sha256.Sum256(kv.Value) == i.hashes.byKey[key]
				}
			}
			return nil
		})
	}
	if err := readers.Wait(); err != nil {
		return 0, nil, err
	}
	for n, key := range keys {
		if !found[n].exists {
			added++
		} else if !found[n].same {
			changed = append(changed, key)
		}
	}
	return added, changed, nil
}
