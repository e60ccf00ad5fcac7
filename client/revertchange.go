package client

import (
	"cmp"
	"context"
	"encoding/json"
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
	// Keys are those that the revert changes, in order, with their values before and after the reverted
	// revision. Skipped are those that it leaves alone, because they had a lease.
	Keys, Skipped []api.Difference
	// Later has, with [ErrConflict], the newest change of the first keys that have changed since.
	// The [Error] counts them all.
	Later []api.Change
}

// laterKeys is the length of [RevertedChange.Later] at most.
const laterKeys = 10

// RevertChange undoes what one revision did to the keys in r, at one new revision, and leaves all
// other keys alone. Of the options, it accepts only DryRun.
//
// It changes nothing, and returns [ErrConflict], if one of those keys holds neither what the revision
// wrote nor what it replaced, or if all are reverted already; Keys is then empty. It returns
// [ErrHistoryIncomplete] unless the history tells all keys of the revision in r; a smaller range may help.
//
// Before [api.RevertChangeVersion], or without permission to write all keys between the first and the
// last, the revert is a transaction. Any later write of a key then conflicts, and so does a restore. Beyond
// the limits of a transaction, the [Error] has the status 413.
func (c *Client) RevertChange(ctx context.Context, r Range, revision uint64, o RevertOptions) (RevertedChange, error) {
	if _, err := r.explicitQuery(); err != nil {
		return RevertedChange{}, err
	}
	if revision == 0 || o != (RevertOptions{DryRun: o.DryRun}) {
		return RevertedChange{}, errors.New("keyval: RevertChange needs a revision from 1 on, and takes no option but DryRun")
	}
	v := changeReverter{client: c, revision: revision, dryRun: o.DryRun}
	err := v.read(ctx, r)
	if err == nil && len(v.Keys) > 0 {
		err = v.revert(ctx)
	}
	if errors.Is(err, ErrConflict) {
		_ = v.dropReverted(ctx, 0) // only to explain the conflict
	}
	return v.RevertedChange, err
}

// changeReverter is one call of [Client.RevertChange].
type changeReverter struct {
	RevertedChange
	client   *Client
	revision uint64
	dryRun   bool
}

// read finds the keys in r whose values the revision changed.
func (v *changeReverter) read(ctx context.Context, r Range) error {
	all, err := v.readRecent(ctx, r)
	if errors.Is(err, ErrCompacted) && !errors.Is(err, ErrReplaced) {
		all, err = v.readOld(ctx, r)
	}
	for _, d := range all {
		if d.Before != nil && d.Before.Lease != "" || d.After != nil && d.After.Lease != "" {
			v.Skipped = append(v.Skipped, d)
		} else {
			v.Keys = append(v.Keys, d)
		}
	}
	return err
}

// problem returns an error like that of a node, for a call that the client refuses on its behalf.
func problem(status int, code, format string, args ...any) *Error {
	return &Error{Status: status, Title: http.StatusText(status), Code: code, Detail: fmt.Sprintf(format, args...)}
}

func (v *changeReverter) errUnknownKeys() error {
	return problem(http.StatusGone, api.CodeHistoryIncomplete, "the history no longer tells all keys of revision %d", v.revision)
}

// readRecent returns the changes of a revision that is in the recent history.
func (v *changeReverter) readRecent(ctx context.Context, r Range) (all []api.Difference, _ error) {
	for page, err := range v.client.Diff(ctx, r, Revision(v.revision-1), Until(Revision(v.revision)), Linearizable()) {
		switch {
		case err != nil:
			return nil, err
		case page.Revision != v.revision:
			return nil, problem(http.StatusBadRequest, api.CodeFutureRevision, "revision %d does not exist yet", v.revision)
		case page.Incomplete || slices.ContainsFunc(page.Items, func(d api.Difference) bool { return d.Unknown }):
			return nil, v.errUnknownKeys()
		}
		all = append(all, page.Items...)
	}
	return all, nil
}

// readOld returns the changes of an older revision. The journal's own list of them may have gaps, and does
// not say so. The differences between the present and the states before and after the revision do.
func (v *changeReverter) readOld(ctx context.Context, r Range) (all []api.Difference, _ error) {
	found, present := map[string]*api.Difference{}, []ReadOption{Linearizable()}
	for _, at := range []uint64{v.revision - 1, v.revision} {
		complete := true
		for page, err := range v.client.Diff(ctx, r, Revision(at), present...) {
			if err != nil {
				return nil, err
			}
			present, complete = []ReadOption{Linearizable(), Until(Revision(page.Revision))}, complete && !page.Incomplete
			for _, d := range page.Items {
				if found[d.Key] == nil {
					found[d.Key] = &api.Difference{Key: d.Key, Before: valueAt(d.After, v.revision-1), After: valueAt(d.After, v.revision)}
				}
				if at < v.revision {
					found[d.Key].Before = d.Before
				} else {
					found[d.Key].After = d.Before
				}
				if d.Unknown {
					found[d.Key].Unknown, complete = true, false
				}
			}
		}
		if !complete {
			if err := v.checkLacksOnlyLeased(ctx, r, at); err != nil {
				return nil, err
			}
		}
	}
	// A key to which the revision gave a lease seems deleted once that has ended.
	for page, err := range v.client.History(ctx, r, Since(Revision(v.revision-1)), Until(Revision(v.revision)), KeysOnly(), Linearizable()) {
		if err != nil {
			return nil, err
		}
		for _, c := range page.Changes {
			if d := found[c.Key]; d != nil && c.After != nil && c.After.Lease != "" {
				leased := *cmp.Or(d.After, c.After) // only the former has a value
				leased.Lease, d.After = c.After.Lease, &leased
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if d := found[key]; !d.Unknown && !SameContents(d.Before, d.After) {
			all = append(all, *d)
		}
	}
	return all, nil
}

// valueAt returns a key at a revision at which it had its present value. A later lease says nothing of then.
func valueAt(now *api.KeyValue, revision uint64) *api.KeyValue {
	if now == nil || now.ModRevision <= revision {
		return now
	}
	then := *now
	then.Lease = ""
	return &then
}

// checkLacksOnlyLeased returns an error unless the keys that are unknown at a revision are those with a
// lease, which the journal omits and no revert changes. Only a revert's dry run tells them from others.
func (v *changeReverter) checkLacksOnlyLeased(ctx context.Context, r Range, at uint64) error {
	_, err := v.client.Revert(ctx, r, Revision(at), RevertOptions{DryRun: true})
	if errors.Is(err, ErrHistoryIncomplete) {
		return v.errUnknownKeys()
	}
	if refused, ok := errors.AsType[*Error](err); ok && (refused.Status == http.StatusInsufficientStorage || refused.Code == api.CodeValueTooLarge) {
		return nil // it has found all keys, and only some of them are to be written
	}
	return err
}

// span returns the smallest range with all keys. It needs fewer permissions than the caller's.
func (v *changeReverter) span() Range {
	if len(v.Keys) == 1 {
		return Key(v.Keys[0].Key)
	}
	return Between(v.Keys[0].Key, v.Keys[len(v.Keys)-1].Key+"\x00")
}

// revert lets the cluster revert the keys if it can, and otherwise sends a transaction.
func (v *changeReverter) revert(ctx context.Context) error {
	var status api.Status
	if err := v.client.getJSON(ctx, "/status", &status); err != nil {
		return err
	}
	if status.MinVersion < api.RevertChangeVersion {
		return v.transact(ctx)
	}
	done, err := v.client.revert(ctx, v.span(), api.RevertRequest{Change: v.revision, DryRun: v.dryRun}, true)
	if refused, ok := errors.AsType[*Error](err); ok && !errors.Is(err, ErrUnknownOutcome) {
		switch {
		case errors.Is(err, ErrConflict):
			names := refused.KeyNames()
			v.Later, _ = v.laterChanges(ctx, names[:min(len(names), laterKeys)]) // only to explain the conflict
		case errors.Is(err, ErrForbidden):
			other := v.transact(ctx)
			if refused, ok := errors.AsType[*Error](other); !ok || refused.Status != http.StatusRequestEntityTooLarge {
				return other
			}
		}
	}
	if err != nil {
		return err
	}
	examined := done.Revision
	if !v.dryRun {
		v.Revision, examined = done.Revision, done.Revision-1
	}
	if done.Written+done.Deleted < uint64(len(v.Keys)) {
		_ = v.dropReverted(ctx, examined) // the revert has succeeded in any case
	}
	return nil
}

// dropReverted removes the keys that have their earlier values again at a revision, or now if that is 0.
func (v *changeReverter) dropReverted(ctx context.Context, at uint64) error {
	options, differs := []ReadOption{Linearizable()}, map[string]bool{}
	if at > 0 {
		options = append(options, Until(Revision(at)))
	}
	for page, err := range v.client.Diff(ctx, v.span(), Revision(v.revision-1), options...) {
		if err != nil {
			return err
		}
		for _, d := range page.Items {
			differs[d.Key] = true
		}
	}
	v.Keys = slices.DeleteFunc(v.Keys, func(d api.Difference) bool { return !differs[d.Key] })
	return nil
}

// laterChanges returns the newest change of each key that has changed after the revision.
func (v *changeReverter) laterChanges(ctx context.Context, keys []string) (later []api.Change, _ error) {
	for _, key := range keys {
		for page, err := range v.client.History(ctx, Key(key), Since(Revision(v.revision-1)), PageSize(1), KeysOnly(), Linearizable()) {
			switch {
			case err != nil:
				return nil, err
			case len(page.Restores) > 0:
				return nil, problem(http.StatusConflict, api.CodeChanged, "the cluster was restored or recovered at revision %d", page.Restores[0].Revision)
			case len(page.Changes) > 0 && page.Changes[0].Revision > v.revision:
				later = append(later, page.Changes[0])
			}
			break
		}
	}
	return later, nil
}

// maxTxnBytes is the smallest limit on the body of a request.
const maxTxnBytes = 4 << 20

// transact gives the keys their earlier values in a transaction, if they are still as the revision left them.
func (v *changeReverter) transact(ctx context.Context) error {
	txn := v.client.Txn()
	for _, d := range v.Keys {
		if d.After == nil {
			txn.If(Missing(d.Key))
		} else {
			txn.If(Unchanged(d.Key, v.revision))
		}
		if d.Before == nil {
			txn.Then(OpDelete(d.Key))
		} else {
			txn.Then(OpPutVersion(d.Key, d.Before))
		}
	}
	err := v.checkFits(ctx, txn)
	if err == nil {
		err = v.checkUnchanged(ctx)
	}
	if err != nil || v.dryRun {
		return err
	}
	if message, _ := ctx.Value(messageKey{}).(string); message == "" {
		ctx = WithMessage(ctx, fmt.Sprintf("revert r%d", v.revision))
	}
	if v.Revision, err = v.commit(ctx, txn); errors.Is(err, ErrConflict) {
		if named := v.checkUnchanged(ctx); len(v.Later) > 0 && !errors.Is(err, ErrUnknownOutcome) {
			return named
		}
	}
	return err
}

// checkFits returns the error that the cluster would return for the size of txn.
func (v *changeReverter) checkFits(ctx context.Context, txn *Txn) error {
	limits, err := v.client.Settings(ctx)
	if err != nil {
		return err
	}
	for _, d := range v.Keys {
		if d.Before != nil && (uint64(len(d.Key)) > *limits.MaxKeyBytes || uint64(len(d.Before.Value)) > *limits.MaxValueBytes) {
			return problem(http.StatusRequestEntityTooLarge, api.CodeValueTooLarge, "the key %q or its earlier value is too large", d.Key)
		}
	}
	if uint64(len(v.Keys)) > *limits.MaxOperations {
		return problem(http.StatusRequestEntityTooLarge, api.CodeTooManyOperations, "revision %d changed more than max_operations keys", v.revision)
	}
	body, err := json.Marshal(txn.request)
	if len(v.Keys) > 1 && len(body) > maxTxnBytes {
		return problem(http.StatusRequestEntityTooLarge, api.CodeBodyTooLarge, "the keys of revision %d do not fit into one transaction", v.revision)
	}
	return err
}

// checkUnchanged sets Later. The transaction's conditions cannot replace it: they do not say what has
// changed, and miss a restore, or a key that was created and deleted again.
func (v *changeReverter) checkUnchanged(ctx context.Context) error {
	var keys []string
	for _, d := range v.Keys {
		keys = append(keys, d.Key)
	}
	later, err := v.laterChanges(ctx, keys)
	if len(later) == 0 {
		return err
	}
	v.Later = later[:min(len(later), laterKeys)]
	conflict := problem(http.StatusConflict, api.CodeChanged, "the key %q was changed again at revision %d", later[0].Key, later[0].Revision)
	conflict.Count = len(later)
	return conflict
}

func (v *changeReverter) commit(ctx context.Context, txn *Txn) (revision uint64, _ error) {
	if d := v.Keys[0]; len(v.Keys) == 1 && d.Before != nil { // it may be too large for a JSON request
		unchanged := IfUnchanged(v.revision)
		if d.After == nil {
			unchanged = IfAbsent()
		}
		done, err := v.client.PutAlone(ctx, OpPutVersion(d.Key, d.Before), unchanged)
		return done.Revision, err
	}
	done, err := txn.Commit(ctx)
	if err == nil && !done.Succeeded {
		return 0, problem(http.StatusConflict, api.CodeChanged, "a key of revision %d was changed again", v.revision)
	}
	return done.Revision, err
}
