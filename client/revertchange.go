package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/forkbikash/keyval/client/api"
)

// RevertedChange is the result of [Client.RevertChange].
type RevertedChange struct {
	// Revision is that of the revert, or 0 if nothing was written.
	Revision uint64
	// Keys are those that the revert changes, in order, as they were before and after the reverted
	// revision. Skipped are those that it leaves alone, because they had a lease.
	Keys, Skipped []api.Difference
	// Later has, with [ErrConflict], the newest change of each key that has changed since.
	Later []api.Change
}

// maxRevertedBytes is the smallest limit on the body of a request.
const maxRevertedBytes = 4 << 20

// RevertChange undoes what one revision did to the keys in r, at one new revision, and leaves all
// other keys alone. Of the options, it accepts only DryRun.
//
// It changes nothing, and returns [ErrConflict], if one of those keys has changed since, or the cluster
// was restored. It returns [ErrHistoryIncomplete] unless the history tells all keys of the revision in
// r; a smaller range may help. The revert is one transaction, and has its limits: beyond them, the
// [Error] has the status 413 or the code too_many_operations. [Client.Revert] has no such limits.
func (c *Client) RevertChange(ctx context.Context, r Range, revision uint64, o RevertOptions) (done RevertedChange, err error) {
	if _, err := r.explicitQuery(); err != nil {
		return done, err
	}
	if revision == 0 || o != (RevertOptions{DryRun: o.DryRun}) {
		return done, errors.New("keyval: RevertChange needs a revision from 1 on, and takes no option but DryRun")
	}
	if err = done.read(ctx, c, r, revision); err == nil {
		err = done.checkUnchanged(ctx, c, revision)
	}
	if err != nil || o.DryRun || len(done.Keys) == 0 {
		return done, err
	}
	if message, _ := ctx.Value(messageKey{}).(string); message == "" {
		ctx = WithMessage(ctx, fmt.Sprintf("revert r%d", revision))
	}
	done.Revision, err = c.putBack(ctx, done.Keys, revision)
	if errors.Is(err, ErrConflict) {
		_ = done.checkUnchanged(ctx, c, revision) // only to name the keys
	}
	return done, err
}

// read finds the keys whose values a revision changed.
func (d *RevertedChange) read(ctx context.Context, c *Client, r Range, revision uint64) error {
	size := 0
	add := func(one api.Difference) error {
		if one.Before != nil && one.Before.Lease != "" || one.After != nil && one.After.Lease != "" {
			d.Skipped = append(d.Skipped, one)
			return nil
		}
		if d.Keys, size = append(d.Keys, one), size+2*len(one.Key); one.Before != nil {
			size += len(one.Before.Value)
		}
		if len(d.Keys) > 1 && size > maxRevertedBytes {
			return problem(http.StatusRequestEntityTooLarge, "body_too_large", "the keys of revision %d do not fit into one transaction", revision)
		}
		return nil
	}
	err := c.eachRecentChange(ctx, r, revision, add)
	if errors.Is(err, ErrCompacted) && !errors.Is(err, ErrReplaced) {
		*d, size = RevertedChange{}, 0
		err = c.eachOldChange(ctx, r, revision, add)
	}
	return err
}

// problem returns an error like that of a node, for a call that the client refuses on its behalf.
func problem(status int, code, format string, args ...any) error {
	return &Error{Problem: api.Problem{Status: status, Title: http.StatusText(status), Code: code, Detail: fmt.Sprintf(format, args...)}}
}

func errUnknownKeys(revision uint64) error {
	return problem(http.StatusGone, "history_incomplete", "the history no longer tells all keys of revision %d", revision)
}

// eachRecentChange visits the changes of a revision that is in the recent history.
func (c *Client) eachRecentChange(ctx context.Context, r Range, revision uint64, visit func(api.Difference) error) error {
	for page, err := range c.Diff(ctx, r, Revision(revision-1), Until(Revision(revision)), Linearizable()) {
		switch {
		case err != nil:
			return err
		case page.Revision != revision:
			return problem(http.StatusBadRequest, "future_revision", "revision %d does not exist yet", revision)
		case page.Incomplete || slices.ContainsFunc(page.Items, func(d api.Difference) bool { return d.Unknown }):
			return errUnknownKeys(revision)
		}
		for _, d := range page.Items {
			if err := visit(d); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachOldChange visits the changes of an older revision. The journal's own list of them may have gaps,
// and does not say so. Listings of the keys before and after the revision do.
func (c *Client) eachOldChange(ctx context.Context, r Range, revision uint64, visit func(api.Difference) error) error {
	changed := map[string]bool{}
	for _, at := range []uint64{revision - 1, revision} {
		complete := true
		for page, err := range c.List(ctx, r, At(Revision(at)), KeysOnly(), Linearizable()) {
			if err != nil {
				return err
			}
			complete = complete && !page.Incomplete && len(page.Unknown) == 0
			for _, kv := range page.Items {
				changed[kv.Key] = at < revision || kv.ModRevision == revision
			}
		}
		if !complete {
			if err := c.checkLacksOnlyLeased(ctx, r, at, revision); err != nil {
				return err
			}
		}
	}
	get := func(key string, at uint64) (kv *api.KeyValue, _ error) {
		for page, err := range c.List(ctx, Key(key), At(Revision(at)), Linearizable()) {
			switch {
			case err != nil:
				return nil, err
			case page.Incomplete || len(page.Unknown) > 0:
				return nil, errUnknownKeys(revision)
			case len(page.Items) > 0:
				kv = &page.Items[0]
			}
		}
		return kv, nil
	}
	maps.DeleteFunc(changed, func(_ string, is bool) bool { return !is })
	for _, key := range slices.Sorted(maps.Keys(changed)) {
		d := api.Difference{Key: key}
		var err error
		if d.Before, err = get(key, revision-1); err == nil {
			d.After, err = get(key, revision)
		}
		if err == nil && (d.Before == nil || d.After == nil || !bytes.Equal(d.Before.Value, d.After.Value)) {
			err = visit(d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLacksOnlyLeased returns an error unless the keys that a listing at a revision lacks are those with a
// lease, which the journal omits and no revert changes. Only a revert's dry run tells them from others.
func (c *Client) checkLacksOnlyLeased(ctx context.Context, r Range, at, reverted uint64) error {
	_, err := c.Revert(ctx, r, Revision(at), RevertOptions{DryRun: true})
	if errors.Is(err, ErrHistoryIncomplete) {
		return errUnknownKeys(reverted)
	}
	if refused, ok := errors.AsType[*Error](err); ok && refused.Status == http.StatusInsufficientStorage {
		return nil // it has found all keys, and only some of them are to be written
	}
	return err
}

// checkUnchanged sets Later. The transaction's conditions cannot replace it: they do not say what has
// changed, and miss a restore, or a key that was created and deleted again.
func (d *RevertedChange) checkUnchanged(ctx context.Context, c *Client, revision uint64) error {
	for _, one := range d.Keys {
		for page, err := range c.History(ctx, Key(one.Key), Since(Revision(revision-1)), PageSize(1), KeysOnly(), Linearizable()) {
			switch {
			case err != nil:
				return err
			case len(page.Restores) > 0:
				return problem(http.StatusConflict, "changed", "the cluster was restored or recovered at revision %d", page.Restores[0].Revision)
			case len(page.Changes) > 0 && page.Changes[0].Revision > revision:
				d.Later = append(d.Later, page.Changes[0])
			}
			break
		}
	}
	if len(d.Later) > 0 {
		return problem(http.StatusConflict, "changed", "the key %q was changed again at revision %d", d.Later[0].Key, d.Later[0].Revision)
	}
	return nil
}

// putBack gives keys their earlier values, if they are still as revision left them.
func (c *Client) putBack(ctx context.Context, keys []api.Difference, revision uint64) (uint64, error) {
	if d := keys[0]; len(keys) == 1 && d.Before != nil { // it may be too large for a JSON request
		unchanged := IfUnchanged(revision)
		if d.After == nil {
			unchanged = IfAbsent()
		}
		done, err := c.Put(ctx, d.Key, d.Before.Value, unchanged)
		return done.Revision, err
	}
	txn := c.Txn()
	for _, d := range keys {
		if d.After == nil {
			txn.If(Missing(d.Key))
		} else {
			txn.If(Unchanged(d.Key, revision))
		}
		if d.Before == nil {
			txn.Then(OpDelete(d.Key))
		} else {
			txn.Then(OpPut(d.Key, d.Before.Value))
		}
	}
	done, err := txn.Commit(ctx)
	if err == nil && !done.Succeeded {
		return 0, problem(http.StatusConflict, "changed", "a key of revision %d was changed again", revision)
	}
	return done.Revision, err
}
