package httpapi

import (
	"net/http"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
)

var timelineParams = []string{"since", "until", "step", "points", "limit", "local"}

// getTimeline delegates to Options.Timeline, which queries the other members.
func (h *Handler) getTimeline(w *response, r *http.Request, _ string) error {
	if h.opts.Timeline == nil {
		return &failure{status: http.StatusNotFound, code: api.CodeNotFound, detail: "this node has no timeline"}
	}
	now := h.opts.Now()
	q, err := parseTimeline(r.URL.RawQuery, now)
	if err != nil {
		return err
	}
	var hidden []string
	if w.caller.Meets(access.NeedsMetrics) != nil {
		hidden = append(hidden, api.HiddenMetrics)
	}
	if !w.caller.MaySeeUsers() {
		hidden = append(hidden, api.HiddenAccess)
	}
	t := h.opts.Timeline(withViewer(r.Context(), &w.caller), q, hidden)
	t.NodeID, t.At = h.node.ID(), now
	return w.sendJSON(http.StatusOK, typeJSON, t)
}

// parseTimeline returns a query whose period, points and limit are set.
func parseTimeline(query string, now time.Time) (api.TimelineQuery, error) {
	p := parseParameters(query)
	q := api.TimelineQuery{
		Until:       p.instant("until", now),
		StepSeconds: int(p.number("step", "a number of seconds from 1 to 86400", 1, 86400)),
		Points:      int(p.number("points", "a number from 1 to 2000", 1, 2000)),
		Limit:       int(p.number("limit", "a number from 1 to 10000", 1, 10_000)),
		Local:       p.flag("local"),
	}
	q.Since = p.instant("since", time.Unix(max(0, q.Until.Unix()-3600), 0)) //nolint:forbidigo // a calendar time that is shown or recorded, not a timeout
	if q.Since.After(q.Until) {
		p.fail("since (%s) is after until (%s): swap them, or check the clocks", q.Since.UTC().Format(time.RFC3339), q.Until.UTC().Format(time.RFC3339)) //nolint:forbidigo // a calendar time that is shown or recorded, not a timeout
	}
	setDefault(&q.Points, 360)
	setDefault(&q.Limit, 1000)
	return q, p.err
}

// isClientWrite reports whether r is a write of data from a client of this node.
func isClientWrite(w *response, r *http.Request) bool {
	return w.resource != nil && w.resource.data && !isRead(r) && !w.readOnly && !forwarded(r)
}

// reportLostWrite passes the outcome of a write to Options.OnLostWrite, if the cluster could not
// serve it.
func (h *Handler) reportLostWrite(w *response) {
	switch {
	case h.opts.OnLostWrite == nil:
	case w.code == api.CodeTooManyRequests, w.status == http.StatusServiceUnavailable, w.status == http.StatusInsufficientStorage:
		h.opts.OnLostWrite(w.code, true)
	case w.status >= http.StatusInternalServerError:
		h.opts.OnLostWrite(w.code, false)
	}
}
