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
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Log returns the committed log entries after an index, and waits up to a second if there are none. For
// index 0, it returns only the newest entry, as Previous. Any cluster at the endpoints may answer, so
// compare the response's ClusterID and Previous with those that you have. If several do, index 0
// selects the one that this client has known for the longest.
//
// The error matches [ErrLogGone] if no member that answers has the entry at that index. Entries hold
// all values and password hashes, so protect them like a backup.
func (c *Client) Log(ctx context.Context, after uint64) (log api.Log, err error) {
	asking, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	r := &call{method: http.MethodGet, path: "/log?after=" + strconv.FormatUint(after, 10)}
	for try := 0; ; try++ {
		body, err := c.tryLog(ctx, asking, r, attemptTimeout<<min(try, 8))
		switch {
		case err == nil:
			if err = unmarshal(body, &log); err == nil && after == 0 {
				log = c.preferEarlierCluster(asking, r, log)
			}
			return log, err
		case kindOf(err) == permanent:
			return log, err
		}
		if sleep(asking, max(c.requestedDelay(r, err), backoff(try))); asking.Err() != nil {
			return log, fmt.Errorf("%w: %w; last error: %w", ErrUnavailable, asking.Err(), r.refusals.explain(err))
		}
	}
}

// preferEarlierCluster repeats r at each endpoint, unless log is of the first cluster that was read. A machine
// that returns empty founds a cluster of its own, which must not take the place of one that still runs.
func (c *Client) preferEarlierCluster(ctx context.Context, r *call, log api.Log) api.Log {
	best := c.logClusters.rank(log.ClusterID)
	for turn := uint64(0); best > 0 && turn < uint64(len(c.endpoints)); turn++ {
		var other api.Log
		if body, err := c.receive(ctx, c.endpoints[turn], r, attemptTimeout); err != nil || unmarshal(body, &other) != nil {
			continue
		}
		if rank := c.logClusters.rank(other.ClusterID); rank < best {
			log, best = other, rank
			c.logTurn.Store(turn)
		}
	}
	return log
}

// seenClusters numbers clusters in the order in which they first appear.
type seenClusters struct {
	mu  sync.Mutex
	ids []string
}

func (s *seenClusters) rank(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.ids, id) {
		s.ids = append(s.ids, id)
	}
	return slices.Index(s.ids, id)
}

// tryLog asks each member at most once, because their logs begin at different entries. It begins with
// the one that served the last call, whose purges wait for this reader. A response that keeps arriving may
// outlast asking, because it can have megabytes.
func (c *Client) tryLog(ctx, asking context.Context, r *call, within time.Duration) ([]byte, error) {
	var gone, failed error
	first, count := c.logTurn.Load(), uint64(len(c.endpoints))
	for turn := first; turn < first+count; turn++ {
		e := c.endpoints[turn%count]
		end, _ := asking.Deadline()
		body, err := c.receive(ctx, e, r, min(within, time.Until(end)))
		if err == nil {
			c.logTurn.Store(turn)
			return body, nil
		}
		switch {
		case errors.Is(err, ErrLogGone):
			gone = err
		case errors.Is(err, ErrTooManyRequests), asking.Err() != nil:
			c.logTurn.Store(turn + 1)
			return nil, err
		default:
			r.refusals.record(e, err)
			if failed == nil || kindOf(err) == permanent {
				failed = err
			}
		}
	}
	return nil, cmp.Or(gone, failed)
}

// receive returns the body of a response. It fails only if nothing arrives for the given time.
func (c *Client) receive(ctx context.Context, e *endpoint, r *call, within time.Duration) (body []byte, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(within, func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	resp, err := c.open(ctx, e, r)
	if err == nil {
		defer resp.Body.Close() //nolint:errcheck // it was only read
		resp.Body = progressReader{resp.Body, func() { silence.Reset(within) }}
		body, err = readAll(resp)
	}
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%s: %w", e.url, context.Cause(ctx))
	}
	return body, err
}

// A progressReader calls a function before each read.
type progressReader struct {
	io.ReadCloser
	progress func()
}

func (p progressReader) Read(b []byte) (int, error) {
	p.progress()
	return p.ReadCloser.Read(b[:min(len(b), 16<<10)]) // a chunked body would fill all of b first
}

// logEndpoint returns the member whose log this client follows, or nil. Another endpoint may belong to
// another cluster.
func (c *Client) logEndpoint() *endpoint {
	c.logClusters.mu.Lock()
	defer c.logClusters.mu.Unlock()
	if len(c.logClusters.ids) == 0 {
		return nil
	}
	return c.endpoints[c.logTurn.Load()%uint64(len(c.endpoints))]
}

// doAtLog is like do for a repeatable call, but asks that member first.
func (c *Client) doAtLog(ctx context.Context, r *call) (response, error) {
	if e := c.logEndpoint(); e != nil {
		if a, err := c.send(ctx, e, r, time.Now().Add(attemptTimeout)); err == nil {
			return a, nil
		}
	}
	return c.do(ctx, r)
}

// LogBase is like [Client.Backup], but writes a state on which the entries of [Client.Log] can be
// replayed: it includes the upload of a restore in progress.
func (c *Client) LogBase(ctx context.Context, to io.Writer) error {
	_, err := c.download(ctx, c.logEndpoint(), &call{method: http.MethodGet, path: "/log/base"}, to)
	return err
}

// ReportArchive tells the cluster what an archive holds, or that it was verified. From the first report
// on, [api.Status] has the archive, with a warning if it falls behind. Each report is a log entry.
func (c *Client) ReportArchive(ctx context.Context, a api.Archive) error {
	body, err := json.Marshal(a)
	if err == nil {
		_, err = c.doAtLog(ctx, &call{method: http.MethodPost, path: "/archives", body: body, idempotent: true})
	}
	return err
}

// Archives returns the archives in the status of any member, which may lag behind the newest report.
func (c *Client) Archives(ctx context.Context) ([]api.ArchiveStatus, error) {
	var s api.Status
	a, err := c.doAtLog(ctx, &call{method: http.MethodGet, path: "/status"})
	if err == nil {
		err = unmarshal(a.body, &s)
	}
	return s.Archives, err
}

// ForgetArchive stops the monitoring of an archive until its archiver reports again. It deletes nothing
// from the archive.
func (c *Client) ForgetArchive(ctx context.Context, name string) error {
	return c.change(ctx, &call{method: http.MethodDelete, path: "/archives?name=" + url.QueryEscape(name)}, new(api.WriteResponse))
}
