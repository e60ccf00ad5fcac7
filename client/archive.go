package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Log returns the committed log entries after an index, and waits up to a second if there are none. For
// index 0, it returns only the newest entry, as Previous. Any cluster at the endpoints may answer, so
// compare the response's ClusterID and Previous with those that you have.
//
// The error matches [ErrLogGone] if no member that answers has the entry at that index. Entries hold
// all values and password hashes, so protect them like a backup.
func (c *Client) Log(ctx context.Context, after uint64) (log api.Log, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	r := &call{method: http.MethodGet, path: "/log?after=" + strconv.FormatUint(after, 10)}
	for try := 0; ; try++ {
		a, err := c.tryLog(ctx, r, attemptTimeout<<min(try, 8))
		switch {
		case err == nil:
			err = unmarshal(a.body, &log)
			return log, err
		case kindOf(err) == permanent:
			return log, err
		}
		if sleep(ctx, max(c.requestedDelay(r, err), backoff(try))); ctx.Err() != nil {
			return log, fmt.Errorf("%w: %w; last error: %w", ErrUnavailable, ctx.Err(), r.refusals.explain(err))
		}
	}
}

// tryLog asks each member at most once, because their logs begin at different entries. It begins with
// the one that served the last call, whose purges wait for this reader.
func (c *Client) tryLog(ctx context.Context, r *call, within time.Duration) (response, error) {
	var gone, failed, tooOld error
	first, count := c.logTurn.Load(), uint64(len(c.endpoints))
	for turn := first; turn < first+count; turn++ {
		e := c.endpoints[turn%count]
		a, err := c.send(ctx, e, r, time.Now().Add(within))
		if err == nil {
			c.logTurn.Store(turn)
			return a, nil
		}
		switch refused, _ := errors.AsType[*Error](err); {
		case errors.Is(err, ErrLogGone):
			gone = err
		case refused != nil && refused.Code == "not_found":
			refused.Detail = e.url + " runs a release that cannot serve its log: upgrade it"
			tooOld = err
		case errors.Is(err, ErrTooManyRequests), ctx.Err() != nil:
			c.logTurn.Store(turn + 1)
			return a, err
		default:
			r.refusals.record(e, err)
			if failed == nil || kindOf(err) == permanent {
				failed = err
			}
		}
	}
	return response{}, cmp.Or(gone, failed, tooOld)
}

// LogBase is like [Client.Backup], but writes a state on which the entries of [Client.Log] can be
// replayed: it includes the upload of a restore in progress.
func (c *Client) LogBase(ctx context.Context, to io.Writer) error {
	_, err := c.download(ctx, &call{method: http.MethodGet, path: "/log/base"}, to)
	return err
}

// ReportArchive tells the cluster what an archive holds, or that it was verified. From the first report
// on, [api.Status] has the archive, with a warning if it falls behind. Each report is a log entry.
func (c *Client) ReportArchive(ctx context.Context, a api.Archive) error {
	body, err := json.Marshal(a)
	if err == nil {
		_, err = c.do(ctx, &call{method: http.MethodPost, path: "/archives", body: body, idempotent: true})
	}
	return err
}

// Archives returns the archives in the status of any member, which may lag behind the newest report.
func (c *Client) Archives(ctx context.Context) ([]api.ArchiveStatus, error) {
	var s api.Status
	err := c.getJSON(ctx, "/status", &s)
	return s.Archives, err
}

// ForgetArchive stops the monitoring of an archive until its archiver reports again. It deletes nothing
// from the archive.
func (c *Client) ForgetArchive(ctx context.Context, name string) error {
	return c.change(ctx, &call{method: http.MethodDelete, path: "/archives?name=" + url.QueryEscape(name)}, new(api.WriteResponse))
}
