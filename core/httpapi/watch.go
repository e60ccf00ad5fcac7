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
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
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
		p.fail("a watch needs exactly one of a key, a prefix or a range: give key, prefix, or from and to; an empty prefix matches all keys")
	case p.has("key"):
		q.keys = fsm.Single(p.text("key"))
		if p.err == nil && p.text("key") == "" {
			return q, badRequest(codeEmptyKey, "empty key: a key must have at least one byte")
		}
	}
	// A browser that connects again repeats the query, and adds where it was.
	if since := cmp.Or(r.Header.Get(headerLastEventID), p.text("since")); since != "" || p.has("since") {
		at, ok := parsePosition(since)
		if !ok {
			p.fail("invalid watch position %s: give a revision, or the id of an event, as since or %s", quote(since), headerLastEventID)
		}
		q.since = &at
	}
	if p.has("wait") {
		q.wait, err = time.ParseDuration(p.text("wait"))
		if err != nil || q.wait <= 0 || q.wait > longestPoll {
			p.fail("wait=%s is not a positive duration of at most %v: give one with a unit, such as 30s", url.QueryEscape(p.text("wait")), longestPoll)
		}
	}
	return q, p.err
}

// readAnew ends the details of a watch that has lost changes.
const readAnew = ", and watch since the " + headerRevision + " of that response"

// watchFailure is the answer to a watch that cannot go on.
func (h *Handler) watchFailure(err error) *failure {
	var compacted *fsm.CompactedError
	var restored *leaderlink.RestoredError
	switch {
	case errors.Is(err, watch.ErrClosed):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeShuttingDown, retry: true,
			detail: err.Error() + ": resume at another node from the last event's id",
		}
	case errors.Is(err, watch.ErrTooMany):
		return &failure{
			status: http.StatusServiceUnavailable, code: codeTooManyWatches, retry: true,
			detail: fmt.Sprintf("this node has reached its limit of %d watches: close some, or ask another node", h.opts.MaxWatches),
		}
	case errors.As(err, &compacted):
		return &failure{
			status: http.StatusGone, code: codeCompacted, oldest: compacted.Oldest,
			detail: fmt.Sprintf("%v: this watch has missed earlier changes. Read the keys again%s", err, readAnew),
		}
	case errors.As(err, &restored):
		return &failure{
			status: http.StatusGone, code: codeCompacted, newest: &restored.Newest,
			detail: fmt.Sprintf("%v. Read the keys again%s", err, readAnew),
		}
	}
	return asFailure(readFailure(err))
}

func wireEvent(e fsm.Event) api.Event {
	wire := api.Event{Type: api.EventPut, ID: formatPosition(e.Position), KeyValue: api.KeyValue{
		Key: e.Key, Value: e.Value, CreateRevision: e.CreateRevision, ModRevision: e.ModRevision, Version: e.Version,
		Lease: formatLease(e.Lease),
	}}
	if e.Deleted {
		wire.Type, wire.Value = api.EventDelete, nil
	}
	return wire
}

// appendEvent appends a change as a Server-Sent Event.
func appendEvent(b []byte, e fsm.Event) ([]byte, error) {
	wire := wireEvent(e)
	data, err := wire.MarshalJSON()
	return appendMessage(b, wire.ID, wire.Type, data), err
}

// appendMessage appends a Server-Sent Event. Its data is one line, as JSON is.
func appendMessage(b []byte, id, event string, data []byte) []byte {
	if id != "" {
		b = append(append(append(b, "id: "...), id...), '\n')
	}
	b = append(append(append(b, "event: "...), event...), '\n')
	return append(append(append(b, "data: "...), data...), '\n', '\n')
}

// formatPosition writes what parsePosition reads: REVISION.N within a revision,
// and REVISION behind all of it.
func formatPosition(p fsm.Position) string {
	s := strconv.FormatUint(p.Revision, 10)
	if p.N > 0 {
		s += "." + strconv.Itoa(p.N)
	}
	return s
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

// pollBytes is about how much a long poll answers at most.
const pollBytes = 1 << 20

// poll answers a long poll.
type poll struct {
	watch  *watch.Watch
	answer api.Events
}

func (h *Handler) poll(w *answer, r *http.Request, watched *watch.Watch, q watchRequest) error {
	allowTime(w, q.wait)
	p := &poll{watch: watched, answer: api.Events{Events: []api.Event{}}}
	p.reach(watched.At())
	ctx, cancel := w.within(r, q.wait+answerMargin)
	defer cancel()
	ctx, revoke := context.WithCancelCause(ctx)
	defer revoke(nil)
	defer h.admitted(w, r).guard(mayWatch(q.keys), revoke)()
	err := watched.Follow(ctx, p, q.wait)
	if lost := lostAccess(ctx); lost != nil {
		return h.watchFailure(lost)
	}
	if err != nil && !errors.Is(err, watch.ErrClosed) { // then it goes on elsewhere
		return h.watchFailure(err)
	}
	if err := h.mayReadAll(w, r, q.keys.From, q.keys.To); err != nil { // which may have changed
		return err
	}
	w.Header()[headerRevision] = []string{formatPosition(fsm.Position{Revision: p.answer.Revision})}
	return h.sendJSON(w, http.StatusOK, typeJSON, p.answer)
}

func (p *poll) reach(at fsm.Position) {
	p.answer.Revision, p.answer.Next = at.Revision, formatPosition(at)
}

// Changes implements [watch.Delivery].
func (p *poll) Changes(after fsm.Position) (fsm.Position, bool, error) {
	size := 0
	at, err := p.watch.Read(after, func(e fsm.Event) (enough bool) {
		p.answer.Events = append(p.answer.Events, wireEvent(e))
		size += len(e.Key) + len(e.Value)
		return size > pollBytes
	})
	if err != nil {
		return at, false, err
	}
	p.reach(at)
	return at, len(p.answer.Events) == 0, nil
}

// Quiet implements [watch.Delivery].
func (p *poll) Quiet(revision uint64) (bool, error) {
	p.reach(fsm.Position{Revision: revision})
	return false, nil
}

const (
	// progressEvery is how often a stream on which nothing happens tells so. It is
	// less than what proxies allow a silent connection.
	progressEvery = 15 * time.Second

	// writeTimeout is how long a client may leave a piece of at most watch.ChunkBytes
	// unread before its stream is cut. That is the backpressure on slow watchers: nothing
	// is queued for them.
	writeTimeout = 10 * time.Second
)

var typeEvents = []string{"text/event-stream"}

// watchStream is a watch by Server-Sent Events.
type watchStream struct {
	h      *Handler
	watch  *watch.Watch
	first  *watch.Chunk // what follows the position at which it begins
	lost   *failure     // why there is none, for an EventSource
	resets bool         // its client is one
	to     sink
	keys   fsm.Range
	from   *lasting
	place  ratelimit.Place

	sending sync.Mutex // held for whole events
}

// streamWatch takes the watch over. An EventSource may have lost changes before.
func (h *Handler) streamWatch(w *answer, r *http.Request, watched *watch.Watch, keys fsm.Range, lost *failure) error {
	// The first look tells whether the position is still there, as long as there can
	// be another answer.
	first := h.chunks.Read(watched, watched.At())
	resets := asksForEvents(r)
	if first.Err != nil {
		if lost = h.watchFailure(first.Err); lost.status != http.StatusGone || !resets {
			watched.Leave()
			return lost
		}
	}
	header := w.Header()
	header[contentType] = typeEvents
	header["X-Accel-Buffering"] = []string{"no"} // or nginx holds events back
	h.setCommon(header)
	s := &watchStream{h: h, watch: watched, first: first, lost: lost, resets: resets, keys: keys, from: h.admitted(w, r)}
	if r.Method != http.MethodHead {
		if conn := takeOver(w, r); conn != nil {
			s.to = conn
			s.place, w.place = w.place, ratelimit.Place{}
			go s.serveConn(conn) // Handler.Close waits for it
			return nil
		}
	}
	defer watched.Leave()
	w.WriteHeader(http.StatusOK)
	if r.Method != http.MethodHead {
		to := answerSink{w, http.NewResponseController(w.ResponseWriter)}
		defer to.armDeadline()
		s.to = to
		s.serveAnswer(r)
	}
	return nil
}

// serveAnswer is run on an answer that net/http sends.
func (s *watchStream) serveAnswer(r *http.Request) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(r.Context()))
	asked := make(chan struct{})
	stop := onLeave(r, func() {
		defer close(asked)
		s.untilGone(ctx, connIn(r), func() { cancel(nil) })
	})
	defer func() { // nobody may write to the answer later
		cancel(nil)
		if !stop() {
			<-asked
		}
	}()
	s.run(ctx, cancel)
}

// serveConn is run on a connection that net/http has given up.
func (s *watchStream) serveConn(conn *connSink) {
	defer s.place.End()
	defer s.watch.Leave()
	s.watch.Own(conn)
	ctx, cancel := context.WithCancelCause(context.Background())
	left := make(chan struct{})
	go func() {
		defer close(left)
		conn.awaitEnd()
		s.untilGone(ctx, conn.connection, func() { cancel(nil) })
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

// run sends what happens until the watch ends, and why it does.
func (s *watchStream) run(ctx context.Context, cancel context.CancelCauseFunc) {
	defer s.from.guard(mayWatch(s.keys), cancel)()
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
	switch lost := lostAccess(ctx); {
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.h.opts.Logger.Info("closed a watch: its client is not reading", "client", s.from.shows.from)
	case lost != nil:
		s.fail(lost)
	case ctx.Err() == nil: // else the client has left
		s.fail(err)
	}
}

// fail tells the client why its watch ends.
func (s *watchStream) fail(why error) {
	data, _ := json.Marshal(s.h.watchFailure(why).problem()) // strings always marshal
	_ = s.send(appendMessage(nil, "", api.EventError, data))
}

// begin tells where the stream is, and sends what was read already: the history may
// be gone since.
func (s *watchStream) begin() error {
	first := s.first
	s.first = nil
	if s.resets {
		if err := s.send([]byte(reopenAfter)); err != nil {
			return err
		}
	}
	if s.lost != nil {
		return s.reset(s.lost)
	}
	if err := s.progress(s.watch.At()); err != nil {
		return err
	}
	s.watch.GoOn(first.Next)
	if err := s.mayGoOn(); err != nil {
		return err
	}
	return s.send(first.Text)
}

// Changes implements [watch.Delivery].
func (s *watchStream) Changes(after fsm.Position) (fsm.Position, bool, error) {
	c := s.h.chunks.Read(s.watch, after)
	if err := s.mayGoOn(); err != nil {
		return c.Next, true, err
	}
	if c.Err != nil || len(c.Text) == 0 {
		return c.Next, true, c.Err
	}
	return c.Next, true, s.send(c.Text)
}

// Quiet implements [watch.Delivery].
func (s *watchStream) Quiet(revision uint64) (bool, error) {
	if err := s.mayGoOn(); err != nil {
		return true, err
	}
	return true, s.progress(fsm.Position{Revision: revision})
}

// mayGoOn is asked after each read of the changes, so that none is sent that followed a revocation.
// The guard of the watch would end it a moment too late for that.
func (s *watchStream) mayGoOn() error {
	if !s.h.rules().Enforced() {
		return nil
	}
	from, err := s.from.sender()
	if err != nil {
		return err
	}
	return from.checkReadAll(s.keys.From, s.keys.To)
}

// progress tells where the stream is.
func (s *watchStream) progress(at fsm.Position) error {
	seen := at.Revision
	if at.N > 0 {
		seen--
	}
	data, _ := json.Marshal(api.Progress{Revision: seen, ClusterID: s.h.clusterID}) // it always marshals
	return s.send(appendMessage(nil, formatPosition(at), api.EventProgress, data))
}

// untilGone calls leave once the client has left, which has sent all that it will.
func (s *watchStream) untilGone(ctx context.Context, conn *connection, leave func()) {
	ask := func() error { return s.send([]byte(":\n")) } // a comment
	if conn == nil || ask() != nil {
		leave()
		return
	}
	untilGone(ctx, conn, askAfter/10, ask, leave)
}

// send writes text in pieces that each have their time.
func (s *watchStream) send(text []byte) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	for len(text) > 0 {
		piece := text[:min(len(text), watch.ChunkBytes)]
		text = text[len(piece):]
		if err := s.to.write(piece); err != nil {
			return err
		}
	}
	return nil
}

// A browser's EventSource connects again after an answer of 200 has ended, and after
// a connection that broke, and never after any other status (HTML standard, 9.2.2).
// So whoever asks for a stream of events gets one, in which each problem is an event.

// reopenAfter is the field that has an EventSource connect again after a second.
const reopenAfter = "retry: 1000\n"

// asksForEvents says whether r accepts a stream of events by name, as an EventSource
// does.
func asksForEvents(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Path == pathWatch && accepts(r.Header["Accept"], typeEvents[0]) &&
		!parseParameters(r.URL.RawQuery).has("wait")
}

// HaveReopened answers a watch that cannot be served now, if its client is an
// EventSource: it is told why, and comes back by itself. Others are not answered, and
// the result is false. The common headers are the caller's.
func HaveReopened(w http.ResponseWriter, r *http.Request, why api.Problem) bool {
	if !asksForEvents(r) {
		return false
	}
	data, err := json.Marshal(why)
	if err != nil {
		return false
	}
	w.Header()[contentType] = typeEvents
	w.WriteHeader(http.StatusOK)
	// An event without an id would have the client forget where it was.
	_, _ = w.Write(appendMessage([]byte(reopenAfter), r.Header.Get(headerLastEventID), api.EventError, data))
	return true
}

// reset tells an EventSource that changes are lost to it, and goes on with what
// changes from now on. It would come back with the same position for ever.
func (s *watchStream) reset(why *failure) error {
	s.watch.Restart()
	p := why.problem()
	p.Detail = fmt.Sprintf("%s. This watch resumes after revision %d", strings.TrimSuffix(p.Detail, readAnew), s.watch.At().Revision)
	data, _ := json.Marshal(p) // strings always marshal
	if err := s.send(appendMessage(nil, formatPosition(s.watch.At()), api.EventReset, data)); err != nil {
		return err
	}
	return s.progress(s.watch.At())
}

// sink is where a stream's text goes. It is out when write returns, which is
// within writeTimeout.
type sink interface{ write(text []byte) error }

// answerSink is an answer as net/http sends it.
type answerSink struct {
	w       *answer
	control *http.ResponseController
}

// write leaves no deadline behind: HTTP/2 resets a stream whose write deadline passes, even
// while nothing is being written.
func (s answerSink) write(text []byte) error {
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
func (s answerSink) armDeadline() {
	// A writer without deadlines, as in tests, needs none moved.
	_ = s.control.SetWriteDeadline(time.Now().Add(writeTimeout))
}

// connSink is a connection of its own, whose end is that of the answer (RFC 9112,
// 6.3). What net/http keeps for each request that it serves, above all buffers and
// a deep stack, is more than half of what an idle stream would hold.
type connSink struct{ *connection }

// takeOver begins the answer, with the headers that are set, on the connection
// itself. It is nil where that cannot be, as with HTTP/2.
func takeOver(w *answer, r *http.Request) *connSink {
	if r.ProtoMajor != 1 || r.ProtoMinor < 1 {
		return nil
	}
	c := connIn(r)
	if c != nil {
		c.keep(true)
	}
	conn, _, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		if c != nil {
			c.keep(false)
		}
		return nil
	}
	w.started = true
	var head bytes.Buffer
	head.WriteString("HTTP/1.1 200 OK\r\n")
	_ = w.Header().Write(&head) // a buffer takes everything
	//nolint:forbidigo // a date is what is wanted
	head.WriteString("Date: " + time.Now().UTC().Format(http.TimeFormat) + "\r\nConnection: close\r\n\r\n")
	_ = conn.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, _ = conn.Write(head.Bytes()) // the next write fails too
	if c == nil {                   // the server is not one of ours
		c = &connection{Conn: conn, all: newConnections(0)}
	}
	return &connSink{c}
}

// Close frees its place among the connections, too.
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

// awaitEnd returns when the client has left or the connection is closed. What it
// sends is no request that anybody will answer.
func (s *connSink) awaitEnd() {
	var ignored [16]byte
	for {
		if _, err := s.Read(ignored[:]); err != nil {
			return
		}
	}
}
