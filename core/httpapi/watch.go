package httpapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/watch"
)

const pathWatch = "/watch"

const headerLastEventID = "Last-Event-ID"

var watchParams = []string{"key", "prefix", "from", "to", "since", "wait"}

// longestPoll is the most that a long poll may wait.
const longestPoll = 10 * time.Minute

// watchRequest is what GET /watch asks for.
type watchRequest struct {
	keys  fsm.Range
	since *fsm.Position // nil for from now on
	wait  time.Duration // 0 for a stream
}

// getWatch serves the changes of a range from this node's own state.
func (h *Handler) getWatch(w *answer, r *http.Request, _ string) error {
	q, err := parseWatch(r)
	if err != nil {
		return err
	}
	// A client may have seen more elsewhere than this node has applied yet.
	var after fsm.Position
	if q.since != nil {
		after = *q.since
	}
	ctx, cancel := w.within(r, h.opts.RequestTimeout)
	_, err = h.leader.ReadBarrier(ctx, node.ReadOptions{MinRevision: after.Revision})
	cancel()
	var lost *failure // what an EventSource is told first
	if err != nil {
		if lost = h.watchFailure(err); lost.status != http.StatusGone || !asksForEvents(r) {
			return lost
		}
		q.since = nil
	}
	if err := h.mayReadAll(w, r, q.keys.From, q.keys.To); err != nil {
		return err
	}
	watched, err := h.watches.Join(q.keys, q.since)
	if err != nil {
		return h.watchFailure(err)
	}
	header := w.Header()
	header[headerRevision] = []string{formatPosition(fsm.Position{Revision: watched.At().Revision})}
	header[headerTerm] = []string{formatPosition(fsm.Position{Revision: h.node.Term()})}
	if q.wait > 0 {
		defer watched.Leave()
		return h.poll(w, r, watched, q)
	}
	return h.streamWatch(w, r, watched, q.keys, lost)
}

// mayWatch is the condition under which a watch of keys stays open.
func mayWatch(keys fsm.Range) func(*sender) error {
	return func(s *sender) error { return s.checkReadAll(keys.From, keys.To) }
}

func parseWatch(r *http.Request) (q watchRequest, err error) {
	p := parseParameters(r.URL.RawQuery)
	q.keys = p.keys()
	whole := p.has("prefix") || p.has("from") || p.has("to")
	switch {
	case p.has("key") == whole:
		p.fail("a watch is of a key, a prefix, or what lies from one key to below another: give key, prefix, or from and to; an empty prefix is for all keys")
	case p.has("key"):
		q.keys = fsm.Single(p.text("key"))
		if p.err == nil && p.text("key") == "" {
			return q, badRequest(codeEmptyKey, "the key is empty: a key has at least one byte")
		}
	}
	// A browser that connects again repeats the query, and adds where it was.
	if since := cmp.Or(r.Header.Get(headerLastEventID), p.text("since")); since != "" || p.has("since") {
		at, ok := parsePosition(since)
		if !ok {
			p.fail("%s is not where a watch can go on: give a revision, or the id of an event, as since or %s", quote(since), headerLastEventID)
		}
		q.since = &at
	}
	if p.has("wait") {
		q.wait, err = time.ParseDuration(p.text("wait"))
		if err != nil || q.wait <= 0 || q.wait > longestPoll {
			p.fail("wait=%s is not a time above 0 and up to %v: give one with its unit, such as 30s", url.QueryEscape(p.text("wait")), longestPoll)
		}
	}
	return q, p.err
}

// readAnew ends the details of a watch that has lost changes.
const readAnew = ", and watch since the " + headerRevision + " of that answer"

// watchFailure is the answer to a watch that cannot go on.
func (h *Handler) watchFailure(err error) *failure {
	var compacted *fsm.CompactedError
	var restored *leaderlink.RestoredError
	switch {
	case errors.Is(err, watch.ErrClosed):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeShuttingDown, retry: true,
			detail: err.Error() + ": go on at another one, from the last event's id",
		}
	case errors.Is(err, watch.ErrTooMany):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeTooManyWatches, retry: true,
			detail: fmt.Sprintf("this node serves %d watches already, and no more: end some, or ask another node", h.opts.MaxWatches),
		}
	case errors.As(err, &compacted):
		return &failure{
			status: http.StatusGone, code: codeCompacted, oldest: compacted.Oldest,
			detail: fmt.Sprintf("%v: what changed before is lost to this watch. Read the keys anew%s", err, readAnew),
		}
	case errors.As(err, &restored):
		return &failure{
			status: http.StatusGone, code: codeCompacted, newest: &restored.Newest,
			detail: fmt.Sprintf("%v. Read the keys anew%s", err, readAnew),
		}
	}
	return asFailure(readFailure(err))
}
