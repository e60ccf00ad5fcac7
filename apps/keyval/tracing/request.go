package tracing

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// Requests is for the handler of requests.
func (t *Tracer) Requests() *httpapi.Trace {
	return &httpapi.Trace{Begin: t.begin, Choose: t.choose, PassOn: t.passOn, Wait: t.wait}
}

const (
	traceparent = "Traceparent"
	tracestate  = "Tracestate"

	// longestState is what everybody must pass on of a tracestate, in bytes. It waits in
	// memory with each span.
	longestState = 512
)

// untraced are routes whose requests last as long as their clients like, or that are asked
// again and again by machines.
var untraced = map[string]bool{
	"/watch": true, "/stream": true, "/healthz": true, "/readyz": true, "/metrics": true,
}

// methods are those that some route has.
var methods = map[string]bool{
	http.MethodGet: true, http.MethodHead: true, http.MethodPut: true, http.MethodPost: true,
	http.MethodPatch: true, http.MethodDelete: true, http.MethodOptions: true,
}

// parentOf is the span that a request belongs to. What is no traceparent counts as none, as
// W3C's Trace Context has it.
func parentOf(h http.Header) trace.SpanContext {
	if h[traceparent] == nil {
		return trace.SpanContext{}
	}
	given := http.Header{traceparent: h[traceparent]}
	if state := strings.Join(h[tracestate], ","); state != "" && len(state) <= longestState {
		given[tracestate] = []string{state}
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.HeaderCarrier(given))
	return trace.SpanContextFromContext(ctx)
}

// isTraced says whether to trace a request with a parent. That decides, if there is one: a
// node that passes on a request has decided, too.
func (t *Tracer) isTraced(r *http.Request, parent trace.SpanContext) bool {
	passedOn := r.Header[api.HeaderForwardedBy] != nil
	wanted := parent.IsSampled()
	if !parent.IsValid() {
		wanted = !passedOn && chance(t.ratio)
	}
	return wanted && t.bounds.allow(r.Method, passedOn)
}

// choose says whether to trace an operation of a stream, of which most clients have many under
// way.
func (t *Tracer) choose(method, given string) bool {
	if given != "" {
		if parent := parentOf(http.Header{traceparent: {given}}); parent.IsValid() {
			return parent.IsSampled() // begin bounds it
		}
	}
	return chance(t.ratio) && t.bounds.allow(method, false)
}

func (t *Tracer) begin(r *http.Request, route string, chosen bool) (context.Context, func(httpapi.TraceEnd)) {
	if untraced[route] {
		return nil, nil
	}
	parent := parentOf(r.Header)
	if !(chosen && !parent.IsValid()) && !t.isTraced(r, parent) {
		return nil, nil
	}
	ctx := r.Context()
	if parent.IsValid() {
		ctx = trace.ContextWithRemoteSpanContext(ctx, parent)
	}
	method := r.Method
	if !methods[method] { // a client may have made it up
		method = "_OTHER"
	}
	ctx, span := t.spans.Start(ctx, method+" "+route, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(
		attribute.String("http.request.method", method), attribute.String("http.route", route),
	))
	return ctx, func(e httpapi.TraceEnd) {
		span.SetAttributes(attribute.Int("http.response.status_code", e.Status))
		if e.Revision > 0 {
			span.SetAttributes(attribute.Int64("keyval.revision", int64(e.Revision)))
		}
		if e.Code != "" {
			span.SetAttributes(attribute.String("error.type", e.Code))
		}
		if e.Status == 0 || e.Status >= http.StatusInternalServerError {
			span.SetStatus(codes.Error, "")
		}
		span.End()
	}
}

func (t *Tracer) passOn(ctx context.Context, leader node.Peer) (http.Header, func(int, error)) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return nil, nil
	}
	ctx, span := t.spans.Start(ctx, "pass on to the leader", trace.WithSpanKind(trace.SpanKindClient),
		trace.WithAttributes(attribute.String("keyval.member", leader.ID)))
	header := http.Header{}
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
	return header, func(status int, err error) {
		if err == nil {
			span.SetAttributes(attribute.Int("http.response.status_code", status))
		}
		end(span, err)
	}
}

func (t *Tracer) wait(ctx context.Context, o node.ReadOptions) func(error) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return nil
	}
	_, span := t.spans.Start(ctx, "wait for what the read must show",
		trace.WithAttributes(attribute.String("keyval.consistency", o.Consistency.String())))
	return func(err error) { end(span, err) }
}

// end ends a span. An error is told by its kind: its text may have more than is to be told.
func end(span trace.Span, err error, o ...trace.SpanEndOption) {
	if err != nil {
		span.SetStatus(codes.Error, "")
		span.SetAttributes(attribute.String("error.type", kindOf(err)))
	}
	span.End(o...)
}

func kindOf(err error) string {
	switch {
	case errors.Is(err, node.ErrUnknownOutcome):
		return "unknown_outcome"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case errors.Is(err, context.Canceled):
		return "canceled"
	}
	return "not_served"
}

const (
	// most is how many traces of reads begin in a second, and as many of writes, whoever
	// asks for them.
	most = 100
	// mostPassedOn is the same for what other nodes pass on, which they have bounded.
	mostPassedOn = 10 * most
)

// bounds keep clients from having a node send without limit. Reads are quick and many: they
// have a bound of their own, so that writes are seen beside them.
type bounds struct{ reads, writes, passedOn *rate.Limiter }

func newBounds() bounds {
	return bounds{rate.NewLimiter(most, most), rate.NewLimiter(most, most), rate.NewLimiter(mostPassedOn, mostPassedOn)}
}

func (b *bounds) allow(method string, passedOn bool) bool {
	switch {
	case passedOn:
		return b.passedOn.Allow()
	case method == http.MethodGet || method == http.MethodHead:
		return b.reads.Allow()
	}
	return b.writes.Allow()
}

// chance is true for a part of all.
func chance(ratio float64) bool { return ratio > 0 && rand.Float64() < ratio }
