package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/internal/checkedstream"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/internal/inorder"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

const pathStream = "/stream"

var typeOperations = []string{mux.Type}

// A Shortcut serves the reads of a client in this process, whose connections also need [WithUser].
type Shortcut = opstream.Shortcut

// postStream serves a stream of operations until its client ends it, or the node does.
func (h *Handler) postStream(w *response, r *http.Request, _ string) error {
	conn := operationsConn{responseSink: responseSink{w, http.NewResponseController(w.ResponseWriter)}, request: r}
	header := w.Header()
	header[contentType] = typeOperations
	header["X-Accel-Buffering"] = []string{"no"} // stops nginx from buffering results
	if forwarded(r) {
		header.Set(inorder.Header, "true")
	}
	w.setCommon(header)
	common := header.Clone()
	conn.Reader, conn.results = checkedstream.Accept(r, header, conn.write, func() { h.service.LogDamage(r.RemoteAddr) })
	if r.ProtoMajor == 1 { // if the node ends the stream, net/http would read the rest as a request
		header.Set("Connection", "close")
	}
	// Otherwise net/http reads an HTTP/1.1 request to its end before it responds.
	_ = conn.control.EnableFullDuplex() // other protocols do not need it
	w.WriteHeader(http.StatusOK)
	_ = conn.write(nil) // sends the header; if that fails, the first result fails too
	defer conn.armDeadline()
	// net/http cancels a request's context on any failed read, including one that the stream
	// interrupts with a deadline.
	ctx := context.WithValue(withoutConn(context.WithoutCancel(r.Context())), streamKey{}, r)
	quota := &streamQuota{from: w.streamCaller()}
	defer quota.End(math.MaxInt) // releases the slots of operations that panicked
	h.streams.Serve(ctx, conn, operations{quota, h, r, common})
	return nil
}

// operationsConn is the connection of a stream. Once its read deadline has passed, net/http does
// not read the rest of the request either.
type operationsConn struct {
	responseSink
	io.Reader
	results io.Writer
	request *http.Request
}

func (c operationsConn) SetReadDeadline(t time.Time) error { return c.control.SetReadDeadline(t) }

func (c operationsConn) Send(results []byte) error {
	_, err := c.results.Write(results)
	return err
}

func (c operationsConn) AfterGone(ctx context.Context, leave func()) (stop func() bool) {
	conn := requestConn(c.request)
	return onDisconnect(c.request, func() {
		if conn != nil { // it may only have half-closed, and still read results
			awaitDisconnect(ctx, conn, unprobedTimeout, func() error { return errCannotProbe }, leave)
			return
		}
		leave()
	})
}

// operations serves the operations of a stream as ordinary requests.
type operations struct {
	*streamQuota
	h      *Handler
	stream *http.Request
	common http.Header // the stream's response headers, which results do not repeat
}

// Sender implements [opstream.API].
func (s operations) Sender(fields mux.Fields) (id uint64, c access.Credential, rest mux.Fields, ok bool) {
	onBehalfOf, checked, rest := leaderlink.CutSender(fields)
	id, c, named, ok := s.from.BatchSender(onBehalfOf, checked)
	if !named {
		rest = fields
	}
	return id, c, rest, ok
}

// AfterRevoked implements [opstream.API]. Permissions are checked for each operation.
func (s operations) AfterRevoked(end func(why error)) (stop func()) {
	return s.from.AfterRevoked(nil, func(why error) { end(readFailure(why)) })
}

// MayRead implements [opstream.API].
func (s operations) MayRead(id uint64, key string) bool { return s.from.BatchMayRead(id, key) }

// Relays implements [opstream.API].
func (s operations) Relays() bool { return s.stream.Header[api.HeaderForwardedBy] != nil }

// Order implements [opstream.API]. A follower orders its own clients' writes.
func (s operations) Order(ctx context.Context, commands []*commandpb.Command) (_ context.Context, end func()) {
	if s.Relays() {
		return ctx, func() {}
	}
	return s.h.service.OrderBatch(ctx, commands)
}

// batchBarrier is the barrier of a batch of reads. After an error, each is served like a request.
func (h *Handler) batchBarrier(ctx context.Context, o node.ReadOptions) (age time.Duration, err error) {
	if h.needsLeader(o) {
		return 0, node.ErrTooStale
	}
	return h.service.Link().ReadBarrier(ctx, o)
}

// observeBatched reports an operation that no handler has served like a request.
func (h *Handler) observeBatched(target string, status int, took time.Duration) {
	if h.opts.Observe == nil {
		return
	}
	var route string
	if strings.HasPrefix(target, "/key/") { // nearly all, and cheaper than parsing
		route = "/key/{key}"
	} else if strings.HasPrefix(target, leaderlink.PathCall+"?") {
		route = leaderlink.PathCall
	} else if u, err := url.ParseRequestURI(target); err == nil {
		if res, _, err := h.find(u); err == nil {
			route = res.path
		}
	}
	h.opts.Observe(route, status, took)
}

// batchNode is the node as package opstream sees it: its batches are proposed through the service.
type batchNode struct {
	Node
	h *Handler
}

func (n batchNode) ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error) {
	client, _ := n.h.streamDeparture(ctx)
	if client.abandoned(false) {
		return nil, service.ErrAbandoned
	}
	defer client.abandoned(false) // after a failure, the stream serves each write as if it had just arrived
	return n.h.service.ProposeAll(ctx, commands)
}

// Serve implements [opstream.API].
func (s operations) Serve(ctx context.Context, o *mux.Operation) (result *mux.Result, release func()) {
	w := newRecorder()
	name, isCall := callName(o)
	onBehalfOf, checked, rest := leaderlink.CutSender(o.Fields)
	if tag, rest := inflight.Cut(rest); isCall && len(rest) == 0 && s.from.Relayed() {
		ctx := inflight.NewContext(ctx, tag)
		s.h.respond(s.h.newResponse(w, s.stream, s.from), s.stream, func(w *response, _ *http.Request) error {
			return s.serveCall(ctx, w, name, service.Credentials{Forwarded: true, OnBehalfOf: string(onBehalfOf), Checked: string(checked)}, o.Body)
		})
		return w.result(s.common), w.release
	}
	r, err := s.requestOf(ctx, o)
	if err != nil {
		return s.Fail(err, nil), nil
	}
	s.h.respond(s.h.newResponse(w, r, s.from), r, s.h.serve)
	if o.Method == http.MethodHead {
		w.body = nil
	}
	return w.result(s.common), w.release
}

// Fail implements [opstream.API].
func (s operations) Fail(err error, with mux.Fields) *mux.Result {
	rec := newRecorder()
	if with != nil {
		rec.header = with.Header()
	}
	var refused *opstream.RefusedError
	var missing *opstream.NoKeyError
	writes := !errors.Is(err, opstream.ErrEnded) // a read in a batch fails only for a missing key
	if over, is := errors.AsType[*opstream.QuotaError](err); is {
		writes = over.Method != http.MethodGet && over.Method != http.MethodHead
	}
	switch {
	case errors.As(err, &refused):
		if refused.Revision > 0 {
			s.h.sender.setWriteHeaders(rec.header, refused.Revision)
		}
		err = refusedCommand(refused.Err)
	case errors.As(err, &missing):
		err = noSuchKey(missing.Key)
	case errors.Is(err, opstream.ErrEnded):
		err = &failure{
			status: http.StatusServiceUnavailable, code: api.CodeShuttingDown,
			detail: err.Error() + ": operations without a result were not started, send them to another node",
		}
	case errors.Is(err, opstream.ErrIdle):
		err = &failure{
			status: http.StatusRequestTimeout, code: api.CodeRequestTimeout,
			detail: err.Error() + ": open another stream when you need one",
		}
	case errors.Is(err, mux.ErrMalformed):
		err = badRequest(api.CodeMalformedFrame, "%v; later operations were not started", err)
	}
	return s.refuse(rec, writes, func(w *response) { s.h.fail(w, s.stream, err) })
}

// refuse returns the error that send writes for a batched operation or for the stream, and reports it.
func (s operations) refuse(rec *recorder, writes bool, send func(*response)) *mux.Result {
	w := s.h.newResponse(rec, s.stream, s.from)
	defer w.release()
	send(w)
	if writes && w.code != api.CodeTooStale && !forwarded(s.stream) { // too_stale ends the stream itself
		s.h.reportLostWrite(w)
	}
	s.h.audit(w, s.stream)
	return rec.result(s.common)
}

func (s operations) requestOf(ctx context.Context, o *mux.Operation) (*http.Request, error) {
	target, err := url.ParseRequestURI(o.Target)
	if err != nil {
		return nil, badRequest(api.CodeMalformedFrame, "operation %d has the path %s: want one such as /key/motd, escaped as in a URL", o.Number, quote(o.Target))
	}
	if path := target.EscapedPath(); path == pathStream || path == pathWatch || path == pathBackup || path == pathLogBase {
		return nil, badRequest(api.CodeUnsupportedOperation, "%s is not supported on a stream: send it as a separate request", path)
	}
	return operationRequest(ctx, s.stream, o, target), nil
}

// operationRequest returns the request that an operation on a stream stands for.
func operationRequest(ctx context.Context, stream *http.Request, o *mux.Operation, target *url.URL) *http.Request {
	r := &http.Request{
		Method: o.Method, URL: target, RequestURI: o.Target, Header: o.Fields.Header(),
		Proto: stream.Proto, ProtoMajor: stream.ProtoMajor, ProtoMinor: stream.ProtoMinor,
		Host: stream.Host, RemoteAddr: stream.RemoteAddr, TLS: stream.TLS,
		Body: io.NopCloser(bytes.NewReader(o.Body)), ContentLength: int64(len(o.Body)),
	}
	if by := stream.Header[api.HeaderForwardedBy]; by != nil {
		r.Header[api.HeaderForwardedBy] = by
	}
	return r.WithContext(ctx)
}

// recorder is a ResponseWriter that buffers the result of a stream operation.
type recorder struct {
	header  http.Header
	status  int
	body    []byte
	release func() // frees the result's share of the handler's memory; may be nil
}

func newRecorder() *recorder { return &recorder{header: http.Header{}} }

func (w *recorder) Header() http.Header { return w.header }

func (w *recorder) WriteHeader(status int) { w.status = status }

func (w *recorder) Write(b []byte) (int, error) {
	w.body = append(w.body, b...)
	return len(b), nil
}

// result returns the recorded response without the headers that equal those in common.
func (w *recorder) result(common http.Header) *mux.Result {
	for name, values := range common {
		if slices.Equal(w.header[name], values) {
			delete(w.header, name)
		}
	}
	return &mux.Result{Status: w.status, Fields: mux.FieldsOf(w.header), Body: w.body}
}
