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

// Requests returns the tracing hooks for the HTTP handler.
func (t *Tracer) Requests() *httpapi.Trace {
	return &httpapi.Trace{Begin: t.begin, Choose: t.choose, PassOn: t.passOn, Wait: t.wait}
}

const (
	traceparent = "Traceparent"
	tracestate  = "Tracestate"

	// maxTracestate is the tracestate size, in bytes, that every system must propagate. Each queued
	// span holds a copy.
	maxTracestate = 512
)

// untraced lists the routes that are long-lived or polled by machines.
var untraced = map[string]bool{
	"/watch": true, "/log": true, "/stream": true, "/healthz": true, "/readyz": true, "/metrics": true,
}

// methods lists the HTTP methods that routes use.
var methods = map[string]bool{
	http.MethodGet: true, http.MethodHead: true, http.MethodPut: true, http.MethodPost: true,
	http.MethodPatch: true, http.MethodDelete: true, http.MethodOptions: true,
}

// parentOf returns a request's parent span. An invalid traceparent is ignored, as W3C Trace Context
// specifies.
func parentOf(h http.Header) trace.SpanContext {
	if h[traceparent] == nil {
		return trace.SpanContext{}
	}
	given := http.Header{traceparent: h[traceparent]}
	if state := strings.Join(h[tracestate], ","); state != "" && len(state) <= maxTracestate {
		given[tracestate] = []string{state}
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.HeaderCarrier(given))
	return trace.SpanContextFromContext(ctx)
}

// isTraced reports whether to trace r. A valid parent decides. A forwarded request without one is
// not traced, because the forwarding node has already decided against it.
func (t *Tracer) isTraced(r *http.Request, parent trace.SpanContext) bool {
	passedOn := r.Header[api.HeaderForwardedBy] != nil
	wanted := parent.IsSampled()
	if !parent.IsValid() {
		wanted = !passedOn && chance(t.ratio)
	}
	return wanted && t.bounds.allow(r.Method, passedOn)
}

// choose reports whether to trace a stream operation. Most clients have many of those in flight.
func (t *Tracer) choose(method, given string) bool {
	if given != "" {
		if parent := parentOf(http.Header{traceparent: {given}}); parent.IsValid() {
			return parent.IsSampled() // begin applies the rate limit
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
	ctx, span := t.spans.Start(ctx, "forward to leader", trace.WithSpanKind(trace.SpanKindClient),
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
	_, span := t.spans.Start(ctx, "wait for read index",
		trace.WithAttributes(attribute.String("keyval.consistency", o.Consistency.String())))
	return func(err error) { end(span, err) }
}

// end ends a span. It records only the kind of an error, since the text may reveal too much.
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
	// maxRate limits the traces started per second, for reads and for writes separately, even if
	// clients ask for more.
	maxRate = 100
	// maxForwardedRate is the limit for forwarded requests, which other nodes have already limited.
	maxForwardedRate = 10 * maxRate
)

// bounds rate-limit tracing, so that clients cannot make a node send unlimited spans. Reads have
// their own limit, so that they do not crowd out writes.
type bounds struct{ reads, writes, passedOn *rate.Limiter }

func newBounds() bounds {
	return bounds{rate.NewLimiter(maxRate, maxRate), rate.NewLimiter(maxRate, maxRate), rate.NewLimiter(maxForwardedRate, maxForwardedRate)}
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

// chance returns true with probability ratio.
func chance(ratio float64) bool { return ratio > 0 && rand.Float64() < ratio }
