package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

// getHealth answers 200 as long as the process serves at all.
func (h *Handler) getHealth(w *answer, _ *http.Request, _ string) error {
	return h.sendJSON(w, http.StatusOK, typeJSON, api.Liveness{Live: true})
}

// getReady answers 503 until every check passes, and lists them all either way. Strangers are
// told no more than whether the node is ready.
func (h *Handler) getReady(w *answer, r *http.Request, _ string) error {
	readiness := api.Readiness{Ready: true, Checks: []api.Check{}}
	for _, c := range append(h.node.Ready(), h.opts.Checks()...) {
		readiness.Ready = readiness.Ready && c.OK
		readiness.Checks = append(readiness.Checks, api.Check{Name: c.Name, OK: c.OK, Reason: c.Reason})
	}
	if h.ask(w, r, users.check) != nil {
		readiness.Checks = []api.Check{}
	}
	status := http.StatusOK
	if !readiness.Ready {
		status = http.StatusServiceUnavailable
	}
	return h.sendJSON(w, status, typeJSON, readiness)
}

// getMetrics leaves the answer to who has the metrics.
func (h *Handler) getMetrics(w *answer, r *http.Request, _ string) error {
	if h.opts.Metrics == nil {
		return &failure{status: http.StatusNotFound, code: codeNotFound, detail: "this node has no metrics"}
	}
	h.setCommon(w.Header())
	h.opts.Metrics.ServeHTTP(w, r)
	return nil
}

// observe tells of a request that is over. One that broke off has no status.
func (h *Handler) observe(w *answer, began time.Time) {
	h.opts.Observe(w.route, w.status, time.Since(began))
}

// Activity is what a handler does and has done, beside the requests that [Options.Observe] is
// told of.
type Activity struct {
	Watches       int
	WatchesBehind uint64 // revisions that the watch has yet to look through that is farthest behind

	// StreamWrites and StreamReads are operations of streams that were served together.
	StreamWrites, StreamReads uint64

	// Forwarded are requests that the leader answered for this node, and Unforwarded those that
	// it did not.
	Forwarded, Unforwarded uint64

	BackedUp time.Time // when a backup was last sent whole; zero for never
}

// Activity is what there is to see now.
func (h *Handler) Activity() Activity {
	a := Activity{
		Watches: h.watches.Count(), WatchesBehind: h.watches.Behind(),
		Forwarded: h.passed.answered.Load(), Unforwarded: h.passed.failed.Load(),
	}
	a.StreamWrites, a.StreamReads = h.streams.Together()
	if at := h.backedUp.Load(); at != nil {
		a.BackedUp = *at
	}
	return a
}

// passed are the requests that this node has passed on to the leader.
type passed struct{ answered, failed atomic.Uint64 }

func (p *passed) note(err error) {
	if err != nil {
		p.failed.Add(1)
		return
	}
	p.answered.Add(1)
}

// getDiagnostics adds who answers, and when, to what the program knows.
func (h *Handler) getDiagnostics(w *answer, r *http.Request, _ string) error {
	if h.opts.Diagnose == nil {
		return &failure{status: http.StatusNotFound, code: codeNotFound, detail: "this node has no diagnostics"}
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
	return h.sendJSON(w, http.StatusOK, typeJSON, d)
}

// getOverview leaves it to the program to ask the other members. Who has no right to the metrics
// is not told what comes of them.
func (h *Handler) getOverview(w *answer, r *http.Request, _ string) error {
	if h.opts.Overview == nil {
		return &failure{status: http.StatusNotFound, code: codeNotFound, detail: "this node has no cluster overview"}
	}
	overview := h.opts.Overview(r.Context(), h.ask(w, r, metrics.check) == nil)
	overview.NodeID = h.node.ID()
	return h.sendJSON(w, http.StatusOK, typeJSON, overview)
}

// Trace follows requests through the cluster. Its functions must return at once, and so must
// those that they return. Each may be nil.
type Trace struct {
	// Begin is told of a request before it is served, and whether Choose has chosen it. If the
	// request is to be followed, it returns the context to serve it in, and who is told of the
	// end.
	Begin func(r *http.Request, route string, chosen bool) (ctx context.Context, end func(TraceEnd))

	// Choose says whether to follow an operation of a stream, most of which are served together
	// and never seen by Begin. Traceparent is empty where it has none.
	Choose func(method, traceparent string) bool

	// PassOn is told before something is sent to the leader. The header goes with it.
	PassOn func(ctx context.Context, leader node.Peer) (header http.Header, end func(status int, err error))

	// Wait is told before a read waits until this node's state may be read as o asks.
	Wait func(ctx context.Context, o node.ReadOptions) (end func(err error))
}

// TraceEnd is how a request ended.
type TraceEnd struct {
	Status   int    // 0 if it broke off
	Code     string // of the problem that was answered; empty for none
	Revision uint64 // that the answer tells; 0 for none
}

// follow returns r as it is to be served.
func (h *Handler) follow(w *answer, r *http.Request) *http.Request {
	if h.opts.Trace == nil || h.opts.Trace.Begin == nil {
		return r
	}
	chosen := r.Context().Value(chosenKey{}) != nil
	if w.isResult() && !chosen {
		return r
	}
	ctx, end := h.opts.Trace.Begin(r, w.route, chosen)
	if end == nil {
		return r
	}
	w.followed = end
	return r.WithContext(ctx)
}

type chosenKey struct{}

var traceparent = []byte("\nTraceparent: ")

// tracedOperations are those of a stream from which some may be chosen.
type tracedOperations struct{ operations }

// Alone implements [opstream.Tracer].
func (s tracedOperations) Alone(ctx context.Context, o *mux.Operation) (context.Context, bool) {
	_, parent, has := bytes.Cut(o.Fields, traceparent)
	if !has && forwarded(s.stream) { // another node has not chosen it
		return ctx, false
	}
	parent, _, _ = bytes.Cut(parent, []byte("\n"))
	if !s.h.opts.Trace.Choose(o.Method, string(parent)) {
		return ctx, false
	}
	return context.WithValue(ctx, chosenKey{}, true), true
}

// endTrace tells of the end of a request that is followed.
func (a *answer) endTrace() {
	if a.followed == nil {
		return
	}
	end := TraceEnd{Status: a.status, Code: a.code}
	if told := a.Header()[headerRevision]; told != nil {
		end.Revision, _ = strconv.ParseUint(told[0], 10, 64)
	}
	a.followed(end)
}

// sendOn has the leader serve o.
func (h *Handler) sendOn(ctx context.Context, leader node.Peer, o *mux.Operation) (*mux.Result, error) {
	if h.opts.Trace == nil || h.opts.Trace.PassOn == nil {
		return h.leader.Do(ctx, leader, o)
	}
	header, end := h.opts.Trace.PassOn(ctx, leader)
	if end == nil {
		return h.leader.Do(ctx, leader, o)
	}
	followed := *o
	followed.Fields = slices.Concat(o.Fields, mux.FieldsOf(header))
	result, err := h.leader.Do(ctx, leader, &followed)
	if err != nil {
		end(0, err)
		return nil, err
	}
	end(result.Status, nil)
	return result, nil
}

// untilReadable is [leaderlink.Link.ReadBarrier].
func (h *Handler) untilReadable(ctx context.Context, o node.ReadOptions) (how served, err error) {
	end := func(error) {}
	if h.opts.Trace != nil && h.opts.Trace.Wait != nil {
		if told := h.opts.Trace.Wait(ctx, o); told != nil {
			end = told
		}
	}
	how.level = o.Consistency
	how.age, err = h.leader.ReadBarrier(ctx, o)
	end(err)
	return how, err
}

// keepsData has the first parts of the paths below which a write changes keys, or what goes with
// them. Whatever else changes something is written to the audit log.
var keepsData = map[string]bool{
	"key": true, "keys": true, "txn": true, "leases": true, "sessions": true, "stream": true, pathTokenUse[1:]: true, pathCall[1:]: true,
}

// manages says whether r is to change something else than data.
func manages(r *http.Request) bool {
	if reads(r) || r.Method == http.MethodOptions {
		return false
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if first == "restore" { // the parts of a backup change nothing yet
		return r.Method == http.MethodPost
	}
	return !keepsData[first]
}

// audit writes down what was answered to a request that was refused, or that was to change who
// belongs to the cluster, who may do what, or a setting. The node does so that the client talks
// to.
func (h *Handler) audit(w *answer, r *http.Request) {
	managed := h.opts.Audit != nil && manages(r)
	if h.opts.Audit == nil || w.status < http.StatusBadRequest && !managed || forwarded(r) && (h.isPeer(r) || !h.rules().Enforced()) {
		return
	}
	e := audit.Event{From: r.RemoteAddr, Request: r.Method + " " + r.URL.EscapedPath(), Status: w.status, Code: w.code}
	switch {
	case w.status == http.StatusUnauthorized && showsSecret(r):
		e.Kind = audit.LoginFailed
	case w.status == http.StatusUnauthorized, w.status == http.StatusForbidden, w.status == http.StatusTooManyRequests:
		e.Kind = audit.Refused
	case !managed:
		return
	case w.status < http.StatusBadRequest, w.status == http.StatusGatewayTimeout: // the latter says that it may have
		e.Kind = audit.Changed
	default:
		e.Kind = audit.NotChanged
	}
	if h.isPeer(r) {
		e.Node, _ = h.opts.PeerNode(r)
	} else {
		e.User = h.userIn(w, r)
	}
	// What is malformed may have anything anywhere, and the name of a login that failed may be a
	// password.
	if managed && w.status != http.StatusBadRequest && (e.Kind == audit.Changed || r.URL.Path != "/login") {
		e.Details = detailsOf(r, w.body)
	}
	h.opts.Audit.Write(e)
}

// userIn is the name of whoever sends r, or is said to by somebody who does not prove it. A name
// that no user has is not written down: people type their password there.
func (h *Handler) userIn(w *answer, r *http.Request) string {
	if w.sender != nil && w.sender.user != nil {
		return w.sender.user.Name()
	}
	rules := h.rules()
	if id, _, ok := credentials.ParseToken(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")); ok {
		t, _ := rules.Token(id)
		if u, known := rules.UserByID(t.GetUser()); known {
			return u.Name()
		}
		return ""
	}
	name, _, _ := r.BasicAuth()
	if r.URL.Path == "/login" {
		var asked api.Login
		_ = json.Unmarshal(w.body, &asked) // else it has no name
		name = asked.Name
	}
	if _, known := rules.User(name); !known {
		return ""
	}
	return name
}

// showsSecret says whether r has what could prove who sends it.
func showsSecret(r *http.Request) bool {
	return r.Header["Authorization"] != nil || r.Header["Cookie"] != nil || r.URL.Path == "/login"
}

// maxDetails is how much of a body is written down, in bytes. Whoever may change something can
// fill no disk with it.
const maxDetails = 4096

// detailsOf has what a body says that is no secret.
func detailsOf(r *http.Request, body []byte) slog.Value {
	var all map[string]json.RawMessage
	if json.Unmarshal(body, &all) != nil { // it may be empty
		return slog.Value{}
	}
	for name := range all {
		if !told[name] && r.URL.Path != "/settings" { // which are numbers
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

// told are the fields of bodies that are no secrets. Any other may be one.
var told = map[string]bool{
	"name": true, "user": true, "kind": true, "ttl": true, "roles": true, "enforced": true,
	"permission": true, "permissions": true, "right": true, "rights": true,
	"id": true, "addr": true, "http_addr": true, "incarnation": true, "announce": true,
	"cluster_id": true, "log_store": true, "transport": true, "command_version": true, "encryption_change": true, "goal": true,
	"size": true, "access": true, "revision": true, "drained": true, "votes": true, "nonvoter": true,
}
