package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
)

// readParams are the query parameters of every read.
var readParams = []string{"consistency", "max_stale", "min_revision"}

// onlyLevel has the queries of reads that ask for a level and nothing else.
var onlyLevel = map[string]node.Consistency{
	"consistency=stale":        node.ReadStale,
	"consistency=leader":       node.ReadLeader,
	"consistency=linearizable": node.ReadLinearizable,
	"consistency=strong":       node.ReadStrong,
}

// served says how a read is served here, for its headers.
type served struct {
	level  node.Consistency
	age    time.Duration // of the state; node.UnknownAge when nobody told
	asJSON bool          // a value that has another form, too
}

// beforeRead waits until this node's state may be read as the request asks, and
// has at least that revision. The
// handler then reads it and sets its headers with setReadHeaders. Or the request
// was answered from elsewhere, and there is nothing left to do.
func (h *Handler) beforeRead(w *answer, r *http.Request, atLeast uint64) (how served, elsewhere bool, err error) {
	o := node.ReadOptions{Consistency: h.opts.Consistency}
	if level, only := onlyLevel[r.URL.RawQuery]; only {
		o.Consistency = level
	} else if r.URL.RawQuery != "" {
		if o, err = parseRead(r.URL.RawQuery, o); err != nil {
			return served{}, false, err
		}
	}
	o.MinRevision = max(o.MinRevision, atLeast)
	if o.Consistency == node.ReadStale && o.MaxStale == 0 && o.MinRevision == 0 { // never waits
		age, err := h.node.ReadBarrier(r.Context(), o)
		if err != nil {
			return served{}, false, readFailure(err)
		}
		return served{level: o.Consistency, age: age}, false, h.recheck(w, r)
	}
	return h.awaitRead(w, r, o)
}

func (h *Handler) awaitRead(w *answer, r *http.Request, o node.ReadOptions) (how served, elsewhere bool, err error) {
	how.level = o.Consistency
	barrier := func(ctx context.Context) (err error) {
		if how, err = h.untilReadable(ctx, o); err != nil {
			return readFailure(err)
		}
		return h.recheck(w, r)
	}
	if o.Consistency != node.ReadLeader && o.Consistency != node.ReadStrong {
		ctx, cancel := w.within(r, h.opts.RequestTimeout)
		defer cancel()
		return how, false, barrier(ctx)
	}
	elsewhere = true
	err = h.onLeader(w, atLevel(r, o.Consistency), leaderCall{
		timeout: h.opts.RequestTimeout, forward: h.forward(),
		do: func(ctx context.Context) error {
			err := barrier(ctx)
			elsewhere = err != nil
			return err
		},
	})
	return how, elsewhere, err
}

// atLevel is r with its level spelled out: the leader may have another default.
func atLevel(r *http.Request, level node.Consistency) *http.Request {
	if strings.Contains(r.URL.RawQuery, "consistency=") {
		return r
	}
	spelled := *r.URL
	spelled.RawQuery = "consistency=" + level.String()
	if r.URL.RawQuery != "" {
		spelled.RawQuery += "&" + r.URL.RawQuery
	}
	same := *r
	same.URL = &spelled
	return &same
}

// parseRead takes from a query, which is known to parse, what a read must see.
func parseRead(query string, o node.ReadOptions) (node.ReadOptions, error) {
	values, _ := url.ParseQuery(query)
	for _, name := range readParams {
		for _, v := range values[name] {
			if v != values[name][0] {
				return o, badRequest(codeInvalidParameter, "%s stands twice in the query, with different values: give one", name)
			}
		}
	}
	var err error
	if v, ok := values["consistency"]; ok {
		if o.Consistency, err = node.ParseConsistency(v[0]); err != nil {
			return o, badRequest(codeUnsupportedConsistency, "consistency=%s is unknown: it is stale, leader, linearizable or strong", url.QueryEscape(v[0]))
		}
	}
	if v, ok := values["max_stale"]; ok {
		if o.MaxStale, err = time.ParseDuration(v[0]); err != nil || o.MaxStale <= 0 {
			return o, badRequest(codeInvalidParameter, "max_stale=%s is not a time above 0: give one with its unit, such as 2s or 500ms", url.QueryEscape(v[0]))
		}
	}
	if v, ok := values["min_revision"]; ok {
		if o.MinRevision, err = strconv.ParseUint(v[0], 10, 64); err != nil {
			return o, badRequest(codeInvalidParameter, "min_revision=%s is not a revision: give a whole number, such as the Keyval-Revision of a write", url.QueryEscape(v[0]))
		}
	}
	return o, nil
}

// readFailure is the answer to a read that this node cannot serve now. It has
// changed nothing, so its outcome is never unknown.
func readFailure(err error) error {
	if err == nil {
		return nil
	}
	var code string
	var restored *leaderlink.RestoredError
	switch {
	case errors.As(err, &restored):
		// Go clients of earlier releases forget what they have seen at this code alone.
		return &failure{
			status: http.StatusServiceUnavailable, code: codeRevisionNotReached, newest: &restored.Newest,
			detail: err.Error() + ". Read without min_revision",
		}
	case errors.Is(err, node.ErrNotCaughtUp):
		code = codeNotCaughtUp
	case errors.Is(err, node.ErrTooStale):
		code = codeTooStale
	case errors.Is(err, node.ErrRevisionNotReached):
		code = codeRevisionNotReached
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.Is(err, node.ErrUnknownOutcome):
		code = codeReadTimeout
		err = fmt.Errorf("the read could not be made sure of in time: %w", err)
	default:
		return err
	}
	return &failure{
		status: http.StatusServiceUnavailable, code: code, retry: true,
		detail: err.Error() + ": try again soon, or ask another node",
	}
}
