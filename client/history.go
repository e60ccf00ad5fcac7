//nolint:forbidigo // the times of the history are wall-clock times
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Moment is a point in the history of the cluster: a time or a revision. The zero value is
// revision 0, the state before the first write.
type Moment struct {
	time     time.Time
	revision uint64
	byTime   bool
}

// Time returns the moment t, by the clock of the cluster's leaders.
func Time(t time.Time) Moment { return Moment{time: t, byTime: true} }

// Revision returns the moment just after a revision was made.
func Revision(revision uint64) Moment { return Moment{revision: revision} }

const revisionSuffix = "_revision"

// option sets the parameter name to a time, or its twin to a revision.
func (m Moment) option(name string) ReadOption {
	return func(q url.Values) {
		q.Del(name)
		q.Del(name + revisionSuffix)
		if m.byTime {
			q.Set(name, m.time.UTC().Format(time.RFC3339Nano))
		} else {
			q.Set(name+revisionSuffix, strconv.FormatUint(m.revision, 10))
		}
	}
}

// namesRevision reports whether a moment in q is a revision, which is valid only in one cluster.
func namesRevision(q url.Values) bool {
	return q.Has("at"+revisionSuffix) || q.Has("since"+revisionSuffix) || q.Has("until"+revisionSuffix)
}

// At makes [Client.Get] or [Client.List] read keys as they were at a moment. Unlike [AtRevision],
// it reaches beyond the recent history. If a version is no longer known, Get returns
// [ErrHistoryIncomplete], and List sets Unknown or Incomplete in the page.
func At(m Moment) ReadOption { return m.option("at") }

// Since limits [Client.History] to the changes after a moment.
func Since(m Moment) ReadOption { return m.option("since") }

// Until limits [Client.History] to the changes up to a moment, and makes [Client.Diff] compare
// with that moment instead of now.
func Until(m Moment) ReadOption { return m.option("until") }

type messageKey struct{}

// WithMessage returns a context that gives a message to the writes of keys that use it: puts,
// deletions, transactions and reverts. The history shows it with their changes. A message is one
// line of at most [api.MaxMessage] bytes. A node of a release without the history ignores it.
func WithMessage(ctx context.Context, message string) context.Context {
	return context.WithValue(ctx, messageKey{}, message)
}

// withMessage adds the message of ctx, if any, to c, and returns c.
func (c *call) withMessage(ctx context.Context) *call {
	if message, _ := ctx.Value(messageKey{}).(string); message != "" {
		c.message = url.PathEscape(message)
	}
	return c
}

// History reads the changes of the keys in r, newest first, page by page. There is at least one
// page, and any page may be empty. An error ends the sequence.
func (c *Client) History(ctx context.Context, r Range, options ...ReadOption) iter.Seq2[api.History, error] {
	return pages(ctx, c, "/history", r, options, func(page api.History) string { return page.Cursor })
}

// Diff reads the keys in r whose values differ from those at a moment, in order, page by page.
// There is at least one page, which may be empty. An error ends the sequence.
func (c *Client) Diff(ctx context.Context, r Range, since Moment, options ...ReadOption) iter.Seq2[api.Diff, error] {
	options = append([]ReadOption{Since(since)}, options...)
	return pages(ctx, c, "/diff", r, options, func(page api.Diff) string { return page.Cursor })
}

// RevertOptions configure [Client.Revert].
type RevertOptions struct {
	// DryRun changes nothing. The result has the counts and the revision that was examined.
	DryRun bool
	// ExpectedRevision, such as that of a dry run, makes the revert fail with [ErrConflict] if one
	// of the keys has changed after it. [api.Problem.KeyNames] of the [Error] lists them.
	// 0 is no condition, so do not follow a dry run that found nothing to change with a revert.
	ExpectedRevision uint64
	// Partial skips the keys whose earlier versions are no longer known, instead of failing with
	// [ErrHistoryIncomplete].
	Partial bool
}

// Revert gives the keys in r the values that they had at a moment, and deletes those created
// since, at one new revision. It skips keys with a lease.
func (c *Client) Revert(ctx context.Context, r Range, to Moment, o RevertOptions) (api.Reverted, error) {
	request := api.RevertRequest{To: to.time.UTC(), ExpectedRevision: o.ExpectedRevision, Partial: o.Partial, DryRun: o.DryRun}
	if !to.byTime {
		request.ToRevision = &to.revision
	}
	return c.revert(ctx, r, request, !to.byTime || o.ExpectedRevision != 0)
}

// revert sends a request, which is bound to this cluster if it names a revision.
func (c *Client) revert(ctx context.Context, r Range, request api.RevertRequest, bound bool) (done api.Reverted, _ error) {
	query, err := r.explicitQuery()
	if err != nil {
		return done, err
	}
	body, err := json.Marshal(request)
	if err != nil {
		return done, fmt.Errorf("keyval: the time is not valid: %w", err)
	}
	revert := &call{method: http.MethodPost, path: "/revert?" + query, body: body, bound: bound, dryRun: request.DryRun, changes: []Range{r}}
	if request.DryRun {
		err = c.doJSON(ctx, revert, &done)
	} else {
		err = c.change(ctx, revert.withMessage(ctx), &done)
	}
	return done, err
}

// Purge removes all earlier versions of the keys in r from the history. Current values stay, and
// existing backups keep what they have. It also compacts: see [ErrCompacted].
func (c *Client) Purge(ctx context.Context, r Range) (api.Purged, error) {
	var done api.Purged
	query, err := r.explicitQuery()
	if err == nil {
		err = c.change(ctx, &call{method: http.MethodDelete, path: "/history?" + query}, &done)
	}
	return done, err
}

var errAllKeys = errors.New("keyval: an empty prefix would select all keys: to do that, use Between with two empty keys")

// explicitQuery returns the range of a revert or a purge as a query.
func (r Range) explicitQuery() (string, error) {
	switch {
	case r.kind == withPrefix && r.from == "":
		return "", errAllKeys
	case r.kind == oneKey:
		return "key=" + url.QueryEscape(r.from), r.check()
	}
	return r.writeQuery(), r.check()
}
