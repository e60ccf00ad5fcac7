package transfer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/interchange"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
)

const (
	comparedKeys   = 1000
	comparePage    = 100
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

// restoredMidway reports whether the history shows a restore between the import's transactions. It warns
// if it cannot read the history.
func (i *importer) restoredMidway(ctx context.Context) bool {
	w := i.batch.written
	if w.count < 2 || w.last-w.first+1 == w.count { // all those revisions are the import's
		return false
	}
	if len(i.hashes.byKey) == 0 { // it has only deleted keys
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, min(i.Timeout, compareTimeout))
	defer cancel()
	key := client.Key(slices.Min(slices.Collect(maps.Keys(i.hashes.byKey)))) // each key's history has all restores
	for page, err := range i.History(ctx, key, client.Since(client.Revision(w.first)), client.Until(client.Revision(w.last)), client.KeysOnly(), client.Linearizable()) {
		if err != nil {
			i.Note("warning: cannot tell whether a backup was restored during the import: %s; if one was, import the file again", readFailure(ctx, err))
		} else if len(page.Restores) > 0 {
			return true
		}
	}
	return false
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
	case first > 1 && errors.Is(err, client.ErrCompacted):
		i.Note("cannot tell which keys this import overwrote: r%d is no longer available; if a backup was restored meanwhile, it may have discarded keys, so import the file again", first-1)
		return
	case err != nil:
		i.Note("cannot tell which keys this import %s: %s", verb, readFailure(ctx, err))
		return
	case len(changed) > 0:
		i.Note("warning: this import %s %s (%s)", verb, session.FirstKeyNames(changed), changeCounts(added, len(changed), len(i.hashes.byKey)-added-len(changed)))
	}
	if i.hashes.more {
		i.Note("only the first %d keys were compared with the cluster's", comparedKeys)
	}
	if first > 1 && (len(changed) > 0 || i.hashes.more) {
		i.Note("to get an earlier value back, run %s; to keep files apart, import each with a -prefix", i.Command(fmt.Sprint("revert KEY -to r", first-1)))
	}
}

// readFailure describes the error of a read, without an assurance that would be false of the import.
func readFailure(ctx context.Context, err error) string {
	why, _, _ := strings.Cut(session.Failure(ctx, err).Error(), httpapi.AdviceUnchanged)
	return why
}

// compareHashes reads a page from each key that the pages before have not covered. That takes few
// requests, and skips large ranges between the file's keys.
func (i *importer) compareHashes(ctx context.Context, options []client.ReadOption) (added int, changed []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, min(i.Timeout, compareTimeout))
	defer cancel()
	keys := slices.Sorted(maps.Keys(i.hashes.byKey))
	added = len(keys)
	for span := len(keys); len(keys) > 0; {
		last := keys[min(span, len(keys))-1]
		page, err := i.firstPage(ctx, client.Between(keys[0], last+"\x00"), options)
		if errors.Is(err, client.ErrForbidden) && span > 1 {
			span = 1 // the user may still read each key alone
			continue
		}
		if err != nil {
			return 0, nil, err
		}
		for _, kv := range page.Items {
			if hash, inFile := i.hashes.byKey[kv.Key]; inFile {
				added--
				if kv.Lease != "" || sha256.Sum256(kv.Value) != hash {
					changed = append(changed, kv.Key)
				}
			}
			if page.Cursor != "" {
				last = kv.Key
			}
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return key <= last })
	}
	return added, changed, nil
}

func (i *importer) firstPage(ctx context.Context, r client.Range, options []client.ReadOption) (page api.Keys, err error) {
	for page, err = range i.List(ctx, r, append(options, client.PageSize(comparePage))...) {
		break
	}
	return page, err
}
