package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/node"
)

// getHealth returns 200 as long as the process is serving.
func getHealth(w *response, _ *http.Request, _ string) error {
	return w.sendJSON(http.StatusOK, typeJSON, api.Liveness{Live: true})
}

// getReady returns 503 until every check passes, and lists the checks either way. Unauthenticated
// clients learn only whether the node is ready.
func (h *Handler) getReady(w *response, _ *http.Request, _ string) error {
	readiness := api.Readiness{Ready: true, Checks: []api.Check{}}
	for _, c := range append(h.node.Ready(), h.opts.Checks()...) {
		readiness.Ready = readiness.Ready && c.OK
		readiness.Checks = append(readiness.Checks, api.Check{Name: c.Name, OK: c.OK, Reason: c.Reason})
	}
	if w.caller.Meets(access.NeedsUser) != nil {
		readiness.Checks = []api.Check{}
	}
	status := http.StatusOK
	if !readiness.Ready {
		status = http.StatusServiceUnavailable
	}
	return w.sendJSON(status, typeJSON, readiness)
}

// getMetrics delegates to Options.Metrics.
func (h *Handler) getMetrics(w *response, r *http.Request, _ string) error {
	if h.opts.Metrics == nil {
		return &failure{status: http.StatusNotFound, code: api.CodeNotFound, detail: "this node has no metrics"}
	}
	w.setCommon(w.Header())
	h.opts.Metrics.ServeHTTP(w, r.WithContext(withViewer(r.Context(), w.streamCaller()))) // a scrape that times out outlives w
	return nil
}

// observe reports a finished request to Options.Observe. An aborted request has status 0.
func (h *Handler) observe(w *response, began time.Time) {
	h.opts.Observe(w.route, w.status, time.Since(began))
}

// Activity holds a handler's gauges and counters, apart from the requests that are reported to
// [Options.Observe].
type Activity struct {
	Watches       int
	WatchesBehind uint64 // how many revisions the slowest watch has yet to scan

	// StreamWrites and StreamReads count the stream operations that were served in batches.
	StreamWrites, StreamReads uint64

	// Forwarded counts the forwarded requests that the leader answered, and Unforwarded those that
	// it did not.
	Forwarded, Unforwarded uint64

	BackedUp time.Time // when a backup was last sent in full; zero for never

	RateLimited uint64 // requests and stream operations that the rate limit refused
}

// Activity returns the current gauges and counters.
func (h *Handler) Activity() Activity {
	a := Activity{
		Watches: h.service.Watches().Count(), WatchesBehind: h.service.Watches().Behind(),
		RateLimited: h.service.RateLimited(),
	}
	a.Forwarded, a.Unforwarded = h.service.Forwarded()
	a.StreamWrites, a.StreamReads = h.streams.Batched()
	if at := h.service.LastBackup(); at != nil {
		a.BackedUp = *at
	}
	return a
}

// getDiagnostics returns the result of Options.Diagnose, plus the node's id and timestamps.
func (h *Handler) getDiagnostics(w *response, r *http.Request, _ string) error {
	if h.opts.Diagnose == nil {
		return &failure{status: http.StatusNotFound, code: api.CodeNotFound, detail: "this node has no diagnostics"}
	}
	received := h.opts.Now()
	d := h.opts.Diagnose(r.Context())
	d.NodeID, d.ReceivedAt, d.AnsweredAt = h.node.ID(), received, h.opts.Now()
	if d.Peers == nil {
		d.Peers = []api.PeerReach{}
	}
	if d.Ports == nil {
		d.Ports = []api.Port{}
	}
	if d.Certificates == nil {
		d.Certificates = []api.Certificate{}
	}
	return w.sendJSON(http.StatusOK, typeJSON, d)
}

// getOverview delegates to Options.Overview, which queries the other members. Clients without the
// metrics permission get no data that is derived from metrics.
func (h *Handler) getOverview(w *response, r *http.Request, _ string) error {
	if h.opts.Overview == nil {
		return &failure{status: http.StatusNotFound, code: api.CodeNotFound, detail: "this node has no cluster overview"}
	}
	overview := h.opts.Overview(withViewer(r.Context(), &w.caller), w.caller.Meets(access.NeedsMetrics) == nil)
	overview.NodeID = h.node.ID()
	return w.sendJSON(http.StatusOK, typeJSON, overview)
}

// Trace holds the hooks that trace requests across the cluster. They must not block, and neither
// may the functions that they return. Each may be nil.
type Trace struct {
	// Begin is called before a request is served; chosen reports whether Choose sampled it. To
	// trace the request, it returns the context to serve it in and a function to call at the end.
	Begin func(r *http.Request, route string, chosen bool) (ctx context.Context, end func(TraceEnd))

	// Choose reports whether to trace an operation on a stream. Most are served in batches and
	// never reach Begin. Traceparent is empty if the operation has none.
	Choose func(method, traceparent string) bool

	// PassOn is called before a request is forwarded to the leader. The header is sent with it.
	PassOn func(ctx context.Context, leader node.Peer) (header http.Header, end func(status int, err error))

	// Wait is called before a read waits for this node's state to satisfy o.
	Wait func(ctx context.Context, o node.ReadOptions) (end func(err error))
}

// TraceEnd describes how a request ended.
type TraceEnd struct {
	Status   int    // 0 if it was aborted
	Code     string // the problem code; empty if there is none
	Revision uint64 // the revision in the response; 0 if there is none
}

// beginTrace starts tracing r if it is sampled, and returns the request to serve.
func (h *Handler) beginTrace(w *response, r *http.Request) *http.Request {
	if h.opts.Trace == nil || h.opts.Trace.Begin == nil {
		return r
	}
	chosen := r.Context().Value(chosenKey{}) != nil
	if w.isStreamResult() && !chosen {
		return r
	}
	ctx, end := h.opts.Trace.Begin(r, w.route, chosen)
	if end == nil {
		return r
	}
	w.traceEnd = end
	return r.WithContext(ctx)
}

type chosenKey struct{}

var traceparent = []byte("\nTraceparent: ")

// Alone implements [opstream.API].
func (s operations) Alone(ctx context.Context, o *mux.Operation) (context.Context, bool) {
	if s.h.opts.Trace == nil || s.h.opts.Trace.Choose == nil {
		return ctx, false
	}
	_, parent, has := bytes.Cut(o.Fields, traceparent)
	if !has && forwarded(s.stream) { // the forwarding node did not sample it
		return ctx, false
	}
	parent, _, _ = bytes.Cut(parent, []byte("\n"))
	if !s.h.opts.Trace.Choose(o.Method, string(parent)) {
		return ctx, false
	}
	return context.WithValue(ctx, chosenKey{}, true), true
}

// endTrace ends the trace of a request, if it has one.
func (w *response) endTrace() {
	if w.traceEnd == nil {
		return
	}
	end := TraceEnd{Status: w.status, Code: w.code}
	if reported := w.Header()[headerRevision]; reported != nil {
		end.Revision, _ = strconv.ParseUint(reported[0], 10, 64)
	}
	w.traceEnd(end)
}

// isAdminRequest reports whether r is a write that is audited whatever its outcome. Res is nil if r
// has no route.
func isAdminRequest(res *resource, r *http.Request) bool {
	if res == nil || isRead(r) {
		return false
	}
	handler, _ := res.method(r.Method)
	return handler != nil && !slices.Contains(res.routine, r.Method)
}

// auditedTarget returns the path of a request. If the path of a write has no argument, the query
// selects what it changes, so the parameters that the route accepts are included.
func auditedTarget(res *resource, r *http.Request) string {
	path := r.URL.EscapedPath()
	if res == nil || isRead(r) || path != res.path {
		return path
	}
	query, selected := r.URL.Query(), url.Values{}
	for _, name := range res.writeParams {
		if given := query[name]; given != nil {
			selected.Set(name, given[0][:min(len(given[0]), maxDetails/16)])
		}
	}
	return strings.TrimSuffix(path+"?"+selected.Encode(), "?")
}

// audit logs the outcome of a request that was refused, or that tried to change membership, access
// rules or settings.
func (h *Handler) audit(w *response, r *http.Request) {
	managed := h.service.Audits() && isAdminRequest(w.resource, r) && !w.readOnly
	if !h.service.Audits() || w.status < http.StatusBadRequest && !managed {
		return
	}
	e := audit.Event{Request: r.Method + " " + auditedTarget(w.resource, r), Status: w.status, Code: w.code}
	switch {
	case w.status == http.StatusUnauthorized && hasCredentials(r):
		e.Kind = audit.LoginFailed
	case w.status == http.StatusUnauthorized, w.status == http.StatusForbidden, w.status == http.StatusTooManyRequests:
		e.Kind = audit.Refused
	case !managed, w.code == api.CodeIdempotencyKeyExpired: // the latter only gives a client the count to send its request with
		return
	case w.status < http.StatusBadRequest, w.status == http.StatusGatewayTimeout: // after a timeout, the change may have been applied
		e.Kind = audit.Changed
	default:
		e.Kind = audit.NotChanged
	}
	if r.URL.Path == "/login" {
		var req api.Login
		_ = json.Unmarshal(w.body, &req) // on error the name stays empty
		e.User = w.caller.Name(req.Name)
	}
	// A malformed body may have a secret in any field, and the name in a failed login may be a
	// password.
	if managed && w.status != http.StatusBadRequest && (e.Kind == audit.Changed || r.URL.Path != "/login") {
		e.Details = auditDetails(r, w.body)
	}
	w.caller.Audit(e)
}

// hasCredentials reports whether r carries a password, a token or a cookie.
func hasCredentials(r *http.Request) bool {
	return r.Header["Authorization"] != nil || r.Header["Cookie"] != nil || r.URL.Path == "/login"
}

// maxDetails limits how many bytes of a body are logged, so that clients cannot fill the disk.
const maxDetails = 4096

// auditDetails returns the fields of a body that are safe to log.
func auditDetails(r *http.Request, body []byte) slog.Value {
	var all map[string]json.RawMessage
	if json.Unmarshal(body, &all) != nil { // it may be empty
		return slog.Value{}
	}
	for name := range all {
		if !auditedFields[name] && r.URL.Path != "/settings" { // settings are all numbers
			delete(all, name)
		}
	}
	details, err := json.Marshal(all)
	switch {
	case err != nil || len(all) == 0:
		return slog.Value{}
	case len(details) > maxDetails:
		return slog.StringValue(strconv.Itoa(len(details)) + " bytes, too large to log")
	}
	return slog.AnyValue(json.RawMessage(details))
}

// auditedFields lists the body fields that are known not to be secret.
var auditedFields = map[string]bool{
	"name": true, "user": true, "kind": true, "ttl": true, "roles": true, "enforced": true,
	"permission": true, "permissions": true, "right": true, "rights": true, "more_rights": true,
	"id": true, "addr": true, "http_addr": true, "incarnation": true, "announce": true,
	"etcd_id": true, "peer_urls": true, "client_urls": true,
	"cluster_id": true, "log_store": true, "transport": true, "command_version": true, "encryption_change": true, "goal": true,
	"size": true, "access": true, "revision": true, "drained": true, "votes": true, "nonvoter": true,
	"to": true, "to_revision": true, "change": true, "expected_revision": true, "partial": true, "dry_run": true, "exact": true, "expanded_size": true,
	"max_bytes": true, "max_keys": true,
}
