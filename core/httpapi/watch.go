package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

const pathWatch = "/watch"

const headerLastEventID = "Last-Event-ID"

var watchParams = []string{"key", "prefix", "from", "to", "since", "wait"}

// maxPollWait is the longest that a long poll may wait.
const maxPollWait = 10 * time.Minute

// watchRequest is a parsed GET /watch request.
type watchRequest struct {
	keys  fsm.Range
	since *fsm.Position // nil means from now on
	wait  time.Duration // 0 for a stream
}

// getWatch serves the changes of a range from this node's own state.
func (h *Handler) getWatch(w *response, r *http.Request, _ string) error {
	q, err := parseWatch(r)
	if err != nil {
		return err
	}
	watched, lost, err := h.joinWatch(w, r, q, &w.caller, w.caller.WatchGroup)
	if err != nil {
		return err
	}
	if q.wait > 0 {
		defer watched.Leave()
		return h.poll(w, r, watched, q)
	}
	s, err := h.newWatchStream(r, watched, q.keys, w.streamCaller(), lost)
	if err != nil {
		return err
	}
	s.respond(w, r)
	return nil
}

// joinWatch checks that this node can serve a watch to from, and starts it in a group. If lost is not
// nil, the client is an EventSource that has already missed changes.
func (h *Handler) joinWatch(w *response, r *http.Request, q watchRequest, from *service.Caller, group func() *watch.Group) (_ *watch.Watch, lost *failure, err error) {
	if err := h.service.CheckCutOff(); err != nil {
		return nil, nil, h.watchFailure(err)
	}
	// The client may have seen a later revision on another node.
	var after fsm.Position
	if q.since != nil {
		after = *q.since
	}
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	_, err = h.service.Link().ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadStale, MinRevision: after.Revision})
	cancel()
	if err != nil {
		if lost = h.watchFailure(err); lost.status != http.StatusGone || !wantsEventStream(r) {
			return nil, nil, lost
		}
		q.since = nil
	}
	if err := from.Allow(r.Context(), service.ToRead(q.keys)); err != nil {
		return nil, nil, err
	}
	watched, err := group().Join(q.keys, q.since)
	if err != nil {
		return nil, nil, h.watchFailure(err)
	}
	header := w.Header()
	header[headerRevision] = []string{formatPosition(fsm.Position{Revision: watched.At().Revision})}
	header[headerTerm] = []string{formatPosition(fsm.Position{Revision: h.node.Term()})}
	return watched, lost, nil
}

func parseWatch(r *http.Request) (q watchRequest, err error) {
	p := parseParameters(r.URL.RawQuery)
	q.keys = p.keys()
	whole := p.has("prefix") || p.has("from") || p.has("to")
	switch {
	case p.has("key") == whole:
		p.fail("a watch needs exactly one of a key, a prefix or a range: give key, prefix, or from and to; an empty prefix matches all keys")
	case p.has("key"):
		q.keys = fsm.Single(p.text("key"))
		if p.err == nil && p.text("key") == "" {
			return q, badRequest(api.CodeEmptyKey, "empty key: a key must have at least one byte")
		}
	}
	// A browser that reconnects repeats the query and adds its last position.
	if since := cmp.Or(r.Header.Get(headerLastEventID), p.text("since")); since != "" || p.has("since") {
		at, ok := parsePosition(since)
		if !ok {
			p.fail("invalid watch position %s: give a revision, or the id of an event, as since or %s", quote(since), headerLastEventID)
		}
		q.since = &at
	}
	if p.has("wait") {
		q.wait, err = time.ParseDuration(p.text("wait"))
		if err != nil || q.wait <= 0 || q.wait > maxPollWait {
			p.fail("wait=%s is not a positive duration of at most %v: give one with a unit, such as 30s", url.QueryEscape(p.text("wait")), maxPollWait)
		}
	}
	return q, p.err
}

// resyncAdvice ends the problem detail for a watch that has missed changes.
const resyncAdvice = ", and watch since the " + headerRevision + " of that response"

// watchFailure converts the error of a watch that cannot continue.
func (h *Handler) watchFailure(err error) *failure {
	if restored, ok := errors.AsType[*leaderlink.RestoredError](err); ok {
		return &failure{
			status: http.StatusGone, code: api.CodeCompacted, newest: &restored.Newest,
			detail: err.Error() + AdviceReadAgain + resyncAdvice,
		}
	}
	f := asFailure(readFailure(err))
	switch {
	case errors.Is(err, watch.ErrClosed):
		return f.withDetail(err.Error() + ": resume at another node from the last event's id")
	case errors.Is(err, node.ErrNoLeader):
		return f.withDetail(err.Error() + ", so this node may be missing changes: resume at another node from the last event's id")
	case errors.Is(err, watch.ErrOverShare):
		return f.withDetail("this client holds most of the watches that this node allows, and the rest are kept for others: close some, or ask another node")
	case errors.Is(err, watch.ErrTooMany):
		return f.withDetail(fmt.Sprintf("this node has reached its limit of %d watches, or of their memory: close some, or ask another node", h.service.MaxWatches()))
	case errors.As(err, new(*fsm.CompactedError)):
		return f.withDetail(err.Error() + ": this watch has missed earlier changes" + AdviceReadAgain + resyncAdvice)
	}
	return f
}

func wireEvent(e fsm.Event) api.Event {
	wire := api.Event{Type: api.EventPut, ID: formatPosition(e.Position), KeyValue: wireKeyValue(e.KeyValue)}
	if e.Deleted {
		wire.Type, wire.Value = api.EventDelete, nil
	}
	return wire
}

// appendEvent appends a change as a Server-Sent Event.
func appendEvent(b []byte, e fsm.Event) ([]byte, error) {
	kind := api.EventPut
	if e.Deleted {
		kind = api.EventDelete
	}
	id := appendPosition(make([]byte, 0, 32), e.Position)
	b = append(append(b, "id: "...), id...)
	b = append(append(append(b, "\nevent: "...), kind...), "\ndata: "...)
	data := len(b)
	b = append(append(append(append(append(b, `{"type":"`...), kind...), `","id":"`...), id...), '"')
	brace := len(b)
	b = appendKeyValue(b, e.KeyValue, !e.Deleted)
	b[brace] = ','
	var err error
	if mayDiffer(b[brace:]) {
		var text []byte
		text, err = wireEvent(e).MarshalJSON()
		b = append(b[:data], text...)
	}
	return append(b, '\n', '\n'), err
}

// mayDiffer reports whether JSON from appendKeyValue may have one of the rare characters that the library writes
// differently. Some clients would split a line at U+2028. It avoids searching for a backslash, which is common.
func mayDiffer(text []byte) bool {
	return bytes.Contains(text, []byte("u000")) ||
		bytes.IndexByte(text, "\u2028"[0]) >= 0 && (bytes.Contains(text, []byte("\u2028")) || bytes.Contains(text, []byte("\u2029")))
}

// appendMessage appends a Server-Sent Event. The data must be one line, as compact JSON is.
func appendMessage(b []byte, id, event string, data []byte) []byte {
	if id != "" {
		b = append(append(append(b, "id: "...), id...), '\n')
	}
	b = append(append(append(b, "event: "...), event...), '\n')
	return append(append(append(b, "data: "...), data...), '\n', '\n')
}

// formatPosition is the inverse of parsePosition. It returns REVISION.N for a position within a
// revision, and REVISION for the position after it.
func formatPosition(p fsm.Position) string { return string(appendPosition(make([]byte, 0, 32), p)) }

func appendPosition(b []byte, p fsm.Position) []byte {
	b = strconv.AppendUint(b, p.Revision, 10)
	if p.N > 0 {
		b = strconv.AppendInt(append(b, '.'), int64(p.N), 10)
	}
	return b
}

func parsePosition(s string) (p fsm.Position, ok bool) {
	revision, n, within := strings.Cut(s, ".")
	var err error
	if p.Revision, err = strconv.ParseUint(revision, 10, 63); err != nil {
		return p, false
	}
	if within {
		p.N, err = strconv.Atoi(n)
	}
	return p, err == nil && (p.N > 0) == within
}

// pollBytes is the approximate size limit of a long poll's response.
const pollBytes = 1 << 20

// poll collects the response to a long poll.
type poll struct {
	watch    *watch.Watch
	response api.Events
}

func (h *Handler) poll(w *response, r *http.Request, watched *watch.Watch, q watchRequest) error {
	extendWriteDeadline(w, q.wait)
	p := &poll{watch: watched, response: api.Events{Events: []api.Event{}}}
	p.advance(watched.At())
	ctx, cancel := w.withTimeout(r, q.wait+responseMargin)
	defer cancel()
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	defer w.streamCaller().AfterRevokedOrCutOff(service.ToRead(q.keys), revoke)()
	err := watched.Follow(ctx, p, q.wait)
	if lost := lostAccess(ctx); lost != nil {
		return h.watchFailure(lost)
	}
	if err != nil && !errors.Is(err, watch.ErrClosed) { // after ErrClosed the client resumes at another node
		return h.watchFailure(err)
	}
	if err := w.caller.Allow(r.Context(), service.ToRead(q.keys)); err != nil { // permissions may have changed
		return err
	}
	w.Header()[headerRevision] = []string{formatPosition(fsm.Position{Revision: p.response.Revision})}
	return w.sendJSON(http.StatusOK, typeJSON, p.response)
}

func (p *poll) advance(at fsm.Position) {
	p.response.Revision, p.response.Next = at.Revision, formatPosition(at)
}

// Changes implements [watch.Delivery].
func (p *poll) Changes(after fsm.Position) (fsm.Position, bool, error) {
	size := 0
	at, err := p.watch.Read(after, func(e fsm.Event) (enough bool) {
		p.response.Events = append(p.response.Events, wireEvent(e))
		size += len(e.Key) + e.Value.Len()
		return size > pollBytes
	})
	if err != nil {
		return at, false, err
	}
	p.advance(at)
	return at, len(p.response.Events) == 0, nil
}

// Quiet implements [watch.Delivery].
func (p *poll) Quiet(revision uint64) (bool, error) {
	p.advance(fsm.Position{Revision: revision})
	return false, nil
}

const (
	// progressEvery is how often an idle stream sends a progress event. It is shorter than the idle
	// timeouts of proxies.
	progressEvery = 15 * time.Second

	// writeTimeout is how long a client may leave a chunk of at most watch.ChunkBytes unread before
	// its stream is closed. That is the backpressure on slow watchers: nothing is queued for them.
	writeTimeout = 10 * time.Second
)

var typeEvents = []string{"text/event-stream"}

// watchStream serves a watch as Server-Sent Events, in a response of its own or as a [sharedWatch].
type watchStream struct {
	h      *Handler
	watch  *watch.Watch
	first  *watch.Chunk // the changes after the starting position
	lost   *failure     // why those changes are unavailable, for an EventSource
	resets bool         // the client is an EventSource
	to     sink
	keys   fsm.Range
	from   *service.Caller
	place  ratelimit.Place

	sending sync.Mutex // held for whole events
}

// newWatchStream takes ownership of a watch from joinWatch, and leaves it if it fails.
func (h *Handler) newWatchStream(r *http.Request, watched *watch.Watch, keys fsm.Range, from *service.Caller, lost *failure) (*watchStream, error) {
	// Read once before the response starts, so that a compacted position can still get an error
	// status.
	first := h.chunks.Read(watched, watched.At())
	resets := wantsEventStream(r)
	if first.Err != nil {
		if lost = h.watchFailure(first.Err); lost.status != http.StatusGone || !resets {
			watched.Leave()
			return nil, lost
		}
	}
	return &watchStream{h: h, watch: watched, first: first, lost: lost, resets: resets, keys: keys, from: from}, nil
}

// respond streams the watch as the response to r.
func (s *watchStream) respond(w *response, r *http.Request) {
	header := w.Header()
	header[contentType] = typeEvents
	header["X-Accel-Buffering"] = []string{"no"} // stops nginx from buffering events
	w.setCommon(header)
	if r.Method != http.MethodHead {
		if conn := hijackConn(w, r); conn != nil {
			s.to = inChunks{conn}
			s.place, w.place = w.place, ratelimit.Place{}
			go s.serveConn(conn) // Handler.Close waits for it
			return
		}
	}
	defer s.leave()
	w.WriteHeader(http.StatusOK)
	if r.Method != http.MethodHead {
		to := responseSink{w, http.NewResponseController(w.ResponseWriter)}
		defer to.armDeadline()
		s.to = inChunks{to}
		s.serveResponse(r)
	}
}

// serveResponse runs the stream on a net/http response.
func (s *watchStream) serveResponse(r *http.Request) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(r.Context()))
	probed := make(chan struct{})
	stop := onDisconnect(r, func() {
		defer close(probed)
		s.awaitDisconnect(ctx, requestConn(r), func() { cancel(nil) })
	})
	defer func() { // nothing may write to the response after the handler returns
		cancel(nil)
		if !stop() {
			<-probed
		}
	}()
	s.run(ctx, cancel)
}

// serveConn runs the stream on a hijacked connection.
func (s *watchStream) serveConn(conn *connSink) {
	defer s.leave()
	s.watch.Own(conn)
	ctx, cancel := context.WithCancelCause(context.Background())
	left := make(chan struct{})
	go func() {
		defer close(left)
		conn.awaitEnd()
		s.awaitDisconnect(ctx, conn.connection, func() { cancel(nil) })
	}()
	defer func() {
		if cause := recover(); cause != nil {
			s.h.opts.Logger.Error("panic while serving a watch", "panic", cause, "stack", string(debug.Stack()))
		}
		_ = conn.Close() // nothing that was sent depends on it
		cancel(nil)
		<-left
	}()
	s.run(ctx, cancel)
}

// run sends events until the watch ends, and then the reason.
func (s *watchStream) run(ctx context.Context, cancel context.CancelCauseFunc) {
	defer s.supervise(cancel)()
	err := s.begin()
	for err == nil {
		err = s.watch.Follow(ctx, s, progressEvery)
		if !s.resets || err == nil {
			break
		}
		if why := s.h.watchFailure(err); why.status == http.StatusGone {
			err = s.reset(why)
		}
	}
	open := ctx.Err() == nil // first, or a loss of access in between would look like a disconnection
	switch lost := lostAccess(ctx); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.logNotReading()
	case lost != nil:
		s.fail(lost)
	case open: // otherwise the client has disconnected
		s.fail(err)
	}
}

// leave releases the watch, and its place in the client's limits.
func (s *watchStream) leave() {
	s.watch.Leave()
	s.place.End()
}

// supervise calls end once the client has lost access, or this node may be missing changes.
func (s *watchStream) supervise(end func(why error)) (stop func()) {
	return s.from.AfterRevokedOrCutOff(service.ToRead(s.keys), end)
}

func (s *watchStream) logNotReading() {
	s.h.opts.Logger.Info("closed a watch: its client is not reading", "client", s.from.Addr())
}

// fail tells the client why its watch ends.
func (s *watchStream) fail(why error) {
	data, _ := json.Marshal(s.h.watchFailure(why).problem()) // strings always marshal
	_ = s.send(appendMessage(nil, "", api.EventError, data))
}

// begin sends the starting position and the chunk that was already read, since its history may have
// been compacted in the meantime.
func (s *watchStream) begin() error {
	first := s.first
	s.first = nil
	if s.resets {
		if err := s.send([]byte(retryField)); err != nil {
			return err
		}
	}
	if s.lost != nil {
		return s.reset(s.lost)
	}
	if err := s.progress(s.watch.At()); err != nil {
		return err
	}
	s.watch.SkipTo(first.Next)
	if err := s.checkAccess(); err != nil {
		return err
	}
	return s.send(first.Text)
}

// Changes implements [watch.Delivery].
func (s *watchStream) Changes(after fsm.Position) (fsm.Position, bool, error) {
	c := s.h.chunks.Read(s.watch, after)
	if err := s.checkAccess(); err != nil {
		return c.Next, true, err
	}
	if c.Err != nil || len(c.Text) == 0 {
		return c.Next, true, c.Err
	}
	return c.Next, true, s.send(c.Text)
}

// Quiet implements [watch.Delivery].
func (s *watchStream) Quiet(revision uint64) (bool, error) {
	if err := s.checkAccess(); err != nil {
		return true, err
	}
	return true, s.progress(fsm.Position{Revision: revision})
}

// checkAccess is called after each read of the changes, so that no change that followed a
// revocation is sent. AfterRevoked alone would end the watch slightly too late.
func (s *watchStream) checkAccess() error { return s.from.Check(service.ToRead(s.keys)) }

// progress sends the stream's position.
func (s *watchStream) progress(at fsm.Position) error {
	data, _ := json.Marshal(api.Progress{Revision: wholeRevision(at), ClusterID: s.h.clusterID}) // it always marshals
	return s.send(appendMessage(nil, formatPosition(at), api.EventProgress, data))
}

// wholeRevision returns the last revision whose changes are all before p.
func wholeRevision(p fsm.Position) uint64 {
	if p.N > 0 {
		return p.Revision - 1
	}
	return p.Revision
}

// awaitDisconnect calls leave once the client has disconnected. Call it after reading EOF.
func (s *watchStream) awaitDisconnect(ctx context.Context, conn *connection, leave func()) {
	ask := func() error { return s.send([]byte(":\n")) } // a comment
	if conn == nil || ask() != nil {
		leave()
		return
	}
	awaitDisconnect(ctx, conn, probeAfter/10, ask, leave)
}

// send writes whole events.
func (s *watchStream) send(text []byte) error {
	if len(text) == 0 {
		return nil
	}
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.to.write(text)
}

// A browser's EventSource reconnects after a 200 response ends or the connection breaks, but never
// after any other status (HTML standard, 9.2.2). So a client that asks for an event stream gets
// one, and problems are sent as events.

// retryField tells an EventSource to reconnect after a second.
const retryField = "retry: 1000\n"

// wantsEventStream reports whether r explicitly accepts an event stream, as an EventSource does.
func wantsEventStream(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Path == pathWatch && accepts(r.Header["Accept"], typeEvents[0]) &&
		!parseParameters(r.URL.RawQuery).has("wait")
}

// RetryEventStream responds to a watch that cannot be served now, if its client is an EventSource: it
// sends the problem as an event, and the client reconnects by itself. For other clients it writes
// nothing and returns false. The caller sets the common headers.
func RetryEventStream(w http.ResponseWriter, r *http.Request, why api.Problem) bool {
	if !wantsEventStream(r) {
		return false
	}
	data, err := json.Marshal(why)
	if err != nil {
		return false
	}
	w.Header()[contentType] = typeEvents
	w.WriteHeader(http.StatusOK)
	// An event without an id would make the client forget its position.
	_, _ = w.Write(appendMessage([]byte(retryField), r.Header.Get(headerLastEventID), api.EventError, data))
	return true
}

// reset tells an EventSource that it has missed changes, and continues from the current revision.
// Otherwise it would reconnect with the same position forever.
func (s *watchStream) reset(why *failure) error {
	s.watch.Restart()
	p := why.problem()
	p.Detail = fmt.Sprintf("%s. This watch resumes after revision %d", strings.TrimSuffix(p.Detail, resyncAdvice), s.watch.At().Revision)
	data, _ := json.Marshal(p) // strings always marshal
	if err := s.send(appendMessage(nil, formatPosition(s.watch.At()), api.EventReset, data)); err != nil {
		return err
	}
	return s.progress(s.watch.At())
}

// sink is the destination of a stream.
type sink interface{ write(text []byte) error }

// inChunks is a sink that writes to the network in chunks, so that each has its own deadline.
type inChunks struct{ sink }

func (s inChunks) write(text []byte) error {
	for chunk := range slices.Chunk(text, watch.ChunkBytes) {
		if err := s.sink.write(chunk); err != nil {
			return err
		}
	}
	return nil
}

// responseSink writes to a net/http response.
type responseSink struct {
	w       *response
	control *http.ResponseController
}

// write leaves no deadline behind: HTTP/2 resets a stream whose write deadline passes, even
// while nothing is being written.
func (s responseSink) write(text []byte) error {
	s.armDeadline()
	if _, err := s.w.Write(text); err != nil {
		return err
	}
	if err := s.control.Flush(); err != nil {
		return err
	}
	_ = s.control.SetWriteDeadline(time.Time{})
	return nil
}

// armDeadline bounds the next write. A handler also calls it when it returns, for the end of
// the response that net/http then writes.
func (s responseSink) armDeadline() {
	// Some writers, as in tests, do not support deadlines.
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout))
}

// connSink writes to a hijacked connection, and ends the response by closing it (RFC 9112, 6.3).
// Hijacking frees net/http's per-request state, mainly buffers and a deep stack, which is more than
// half the memory of an idle stream.
type connSink struct{ *connection }

// hijackConn hijacks the connection and writes the response headers to it. It returns nil if that
// is not possible, as with HTTP/2.
func hijackConn(w *response, r *http.Request) *connSink {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 {
		return nil
	}
	c := requestConn(r)
	if c != nil {
		c.setCounted(true)
	}
	conn, _, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		if c != nil {
			c.setCounted(false)
		}
		return nil
	}
	w.started = true
	var head bytes.Buffer
	head.WriteString("HTTP/1.1 200 OK\r\n")
	_ = w.Header().Write(&head) // writing to a buffer never fails
	//nolint:forbidigo // a wall-clock date is intended
	head.WriteString("Date: " + time.Now().UTC().Format(http.TimeFormat) + "\r\nConnection: close\r\n\r\n")
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = conn.Write(head.Bytes()) // the next write fails too
	if c == nil {                   // the server is not from NewServer
		c = &connection{Conn: conn, all: newConnections(0)}
	}
	return &connSink{c}
}

// Close closes the connection and stops counting it toward the limit.
func (s *connSink) Close() error {
	defer s.closed()
	return s.Conn.Close()
}

func (s *connSink) write(text []byte) error {
	if err := s.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	_, err := s.Write(text)
	return err
}

// awaitEnd returns when the client stops sending or the connection is closed. It discards whatever
// the client sends.
func (s *connSink) awaitEnd() {
	var ignored [16]byte
	for {
		if _, err := s.Read(ignored[:]); err != nil {
			return
		}
	}
}
