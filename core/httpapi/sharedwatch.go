package httpapi

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/httpapi/internal/opstream"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/service"
	"github.com/forkbikash/keyval/core/watch"
)

// POST /watch carries many watches in the frames of package mux. Each is a [watchStream], like the response to
// a GET /watch. This file only replaces what such a watch gets from its own goroutine and connection: the
// scheduling, and the backpressure.

const (
	// A stream stops reading while the watches that wait to start take maxStartingBytes. Each counts
	// as its frame plus startingBytes, so there are at most 4096.
	maxStartingBytes = 8 << 20
	startingBytes    = 2 << 10

	// Events of up to smallBytes do not wait for room in the stream's window, and so overtake large ones.
	smallBytes = 4 << 10

	// roomTimeout is how long a watch or a stream may wait for room. It exceeds writeTimeout, because a grant must
	// wait until the events have crossed the link, and a write only until the kernel has them.
	roomTimeout = time.Minute

	// sharedWatchBytes is what a watch takes beyond the hub's estimate. BenchmarkSharedWatches measures the sum.
	sharedWatchBytes = 256
)

// sharedWatches serves the watches of one stream.
type sharedWatches struct {
	h        *Handler
	request  *http.Request
	common   http.Header // the stream's response headers, which results do not repeat
	from     *service.Caller
	group    *watch.Group
	ctx      context.Context // ends with the stream; its cause is the reason
	end      context.CancelCauseFunc
	work     chan func() // for the loop
	helpers  sync.WaitGroup
	starting *semaphore.Weighted // see maxStartingBytes
	handing  chan struct{}       // full while a starting watch has a chunk, to bound their memory

	// Only the loop uses these.
	to       sink
	all      map[uint64]*sharedWatch // by number, including those that are starting
	of       map[*watch.Watch]*sharedWatch
	behind   []*sharedWatch // have more to send, and room for it; served round-robin. Some may have ended
	room     int64          // bytes that the stream may send; negative if small events have exceeded its window
	waiting  time.Time      // when a tick found no room; zero after a grant
	results  []byte         // waiting to be sent
	broken   bool           // nothing more can be sent
	lastUsed time.Time      // of the last operation
}

// sharedWatch is a watch of a stream.
type sharedWatch struct {
	*watchStream // nil until it has started
	on           *sharedWatches
	number       uint64
	room         int64     // bytes that it may send, if the stream may too
	held         [][]byte  // the rest of a chunk, which waits for room
	heldAfter    uint64    // the revision after which that chunk begins
	waiting      time.Time // since when it has more to send and no room; otherwise zero
	stop         func()    // cancels its start, or ends its supervision
}

// postWatch serves a stream of watches until its client ends it, or the node does.
func (h *Handler) postWatch(w *response, r *http.Request, _ string) error {
	to := responseSink{w, http.NewResponseController(w.ResponseWriter)}
	header := w.Header()
	header[contentType] = typeOperations
	header["X-Accel-Buffering"] = []string{"no"} // stops nginx from buffering events
	w.setCommon(header)
	s := &sharedWatches{
		h: h, request: r, common: header.Clone(), from: w.streamCaller(), work: make(chan func()),
		starting: semaphore.NewWeighted(maxStartingBytes), handing: make(chan struct{}, 1),
		to: inChunks{to}, all: map[uint64]*sharedWatch{}, of: map[*watch.Watch]*sharedWatch{}, lastUsed: time.Now(), room: mux.Window,
	}
	// The client may hold as many watches as it could with a connection for each.
	s.group = h.service.Watches().NewGroupFor(watch.Owner{Client: s.from.Client()})
	s.group.Charge(sharedWatchBytes)
	s.group.Pace()
	s.ctx, s.end = context.WithCancelCause(withoutConn(context.WithoutCancel(r.Context())))
	if r.ProtoMajor == 1 { // if the node ends the stream, net/http would read the rest as a request
		header.Set("Connection", "close")
	}
	_ = to.control.EnableFullDuplex()           // only HTTP/1.1 needs it
	_ = to.control.SetReadDeadline(time.Time{}) // some writers, as in tests, do not support deadlines
	w.WriteHeader(http.StatusOK)
	_ = to.write(nil) // sends the header; if that fails, the first result fails too
	defer to.armDeadline()
	defer func() {
		s.end(nil)
		_ = to.control.SetReadDeadline(time.Unix(1, 0)) //nolint:forbidigo // long ago by any clock
		s.helpers.Wait()
	}()
	defer s.from.AfterRevoked(nil, s.end)()
	defer s.close()
	s.helpers.Go(func() { s.end(s.read()) })
	s.loop()
	return nil
}

// do makes the loop call f. It reports false if the stream has ended instead.
func (s *sharedWatches) do(f func()) bool {
	select {
	case s.work <- f:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// read passes on the client's operations. It returns nil if the client has left.
func (s *sharedWatches) read() error {
	in := bufio.NewReader(s.request.Body)
	for {
		o, err := mux.ReadOperation(in, maxHeaderBytes)
		if errors.Is(err, mux.ErrMalformed) {
			return badRequest(api.CodeMalformedFrame, "%v", err)
		} else if err != nil {
			return nil
		}
		if o.Method == http.MethodGet && s.starting.Acquire(s.ctx, startingCost(&o)) != nil {
			return nil
		}
		if !s.do(func() { s.handle(&o) }) {
			return nil
		}
	}
}

func startingCost(o *mux.Operation) int64 {
	return int64(startingBytes + len(o.Target) + len(o.Fields) + len(o.Body))
}

// alwaysReady is a closed channel.
var alwaysReady = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// loop serves all watches until the stream ends.
func (s *sharedWatches) loop() {
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for s.ctx.Err() == nil {
		var more <-chan struct{}
		if len(s.behind) > 0 && s.room > 0 {
			more = alwaysReady
		}
		select {
		case f := <-s.work:
			f()
			s.doWaitingWork()
		case <-s.group.Turn():
			for _, due := range s.group.Due() {
				s.deliver(s.of[due])
			}
		case <-more:
			w := s.behind[0]
			if s.behind[0], s.behind = nil, s.behind[1:]; s.all[w.number] == w {
				s.catchUp(w)
			}
		case <-tick.C:
			s.reportProgress()
			s.checkRoom()
		case <-s.h.service.Watches().Ended():
			s.end(watch.ErrClosed)
		case <-s.ctx.Done():
		}
		s.flush()
	}
}

// doWaitingWork lets a burst of operations share a flush, without delaying events for long.
func (s *sharedWatches) doWaitingWork() {
	for range 64 {
		select {
		case f := <-s.work:
			f()
		default:
			return
		}
	}
}

// handle serves an operation. A GET has acquired its cost from s.starting.
func (s *sharedWatches) handle(o *mux.Operation) {
	s.lastUsed = time.Now()
	w := s.all[o.Number]
	room, err := strconv.ParseUint(string(o.Body), 10, 31)
	switch {
	case o.Method == http.MethodGet && w == nil && o.Number != 0:
		ctx, cancel := context.WithCancel(s.ctx)
		w = &sharedWatch{on: s, number: o.Number, room: mux.Window, stop: cancel}
		s.all[w.number] = w
		s.helpers.Go(func() {
			defer s.starting.Release(startingCost(o))
			defer cancel()
			s.start(ctx, w, o)
		})
	case o.Method == http.MethodPatch && o.Target == pathWatch && err == nil:
		if o.Number == 0 && room > 0 {
			s.room, s.waiting = s.room+int64(room), time.Time{}
		} else if w != nil {
			s.grant(w, int64(room))
		}
	case o.Method == http.MethodDelete && o.Target == pathWatch && o.Number != 0:
		if w != nil {
			s.remove(w)
		}
		s.send(&mux.Result{Number: o.Number, Status: http.StatusOK})
	default:
		s.end(badRequest(api.CodeMalformedFrame,
			"operation %d is %s: want GET %s with an unused number other than 0, or PATCH with a count of bytes, or DELETE", o.Number, quote(o.Method+" "+o.Target), pathWatch))
	}
}

// start serves o as a request, which may wait. It then passes the watch or the refusal to the loop.
func (s *sharedWatches) start(ctx context.Context, w *sharedWatch, o *mux.Operation) {
	rec, r := newRecorder(), s.request
	target, invalid := url.ParseRequestURI(o.Target)
	if invalid != nil || target.Path != pathWatch {
		invalid = badRequest(api.CodeUnsupportedOperation, "%s is not supported on a stream of watches: want %s with a query", quote(o.Target), pathWatch)
	} else {
		r = operationRequest(ctx, s.request, o, target)
		delete(r.Header, "Accept")                                 // it is no EventSource
		if user := s.request.Header[api.HeaderUser]; user != nil { // a node's stream belongs to one user too
			r.Header[api.HeaderUser] = user
		}
	}
	s.h.respond(s.h.newResponse(rec, r, s.from), r, func(resp *response, r *http.Request) error {
		if invalid != nil {
			return invalid
		}
		return s.admit(resp, r, w)
	})
	if rec.status != http.StatusOK {
		s.do(func() {
			if s.all[w.number] == w {
				s.remove(w)
				refusal := rec.result(s.common)
				refusal.Number = w.number
				s.send(refusal)
			}
		})
	}
}

// admit takes the steps of [Handler.serve] and [Handler.getWatch].
func (s *sharedWatches) admit(resp *response, r *http.Request, w *sharedWatch) error {
	h, res := s.h, s.h.routes.fixed[pathWatch]
	resp.route, resp.resource = res.path, res
	if err := h.checkRequest(resp, r, res); err != nil {
		return err
	}
	if _, err := resp.caller.Enter(res.policy.get); err != nil { // it counts nothing on a stream
		return err
	}
	place, err := s.from.Begin(ratelimit.Watch)
	if err != nil {
		return err
	}
	defer func() { place.End() }() // unless the watch has taken ownership of it
	if _, err := noBody(resp, r); err != nil {
		return err
	}
	q, err := parseWatch(r)
	if err != nil {
		return err
	}
	if q.wait > 0 {
		return badRequest(api.CodeUnsupportedParameter, "a watch on a stream cannot be a long poll: leave out wait")
	}
	q.keys.From, q.keys.To = strings.Clone(q.keys.From), strings.Clone(q.keys.To) // the rest of the query is not charged
	watched, _, err := h.joinWatch(resp, r, q, s.from, func() *watch.Group { return s.group })
	if err != nil {
		return err
	}
	s.handing <- struct{}{}
	defer func() { <-s.handing }()
	events, err := h.newWatchStream(r, watched, q.keys, s.from, nil)
	if err != nil {
		return err
	}
	events.to, events.place, place = w, place, ratelimit.Place{}
	if !s.do(func() { s.begin(w, events) }) {
		events.leave()
	}
	resp.WriteHeader(http.StatusOK)
	return nil
}

// begin sends the first events of a watch, unless its client has ended it meanwhile.
func (s *sharedWatches) begin(w *sharedWatch, events *watchStream) {
	if s.all[w.number] != w {
		events.leave()
		return
	}
	w.watchStream, s.of[events.watch] = events, w
	w.stop = w.supervise(func(why error) { go s.do(func() { s.finish(w, why) }) })
	w.heldAfter = wholeRevision(w.watch.At())
	if err := w.begin(); err != nil {
		s.finish(w, err)
		return
	}
	s.schedule(w)
}

// catchUp serves a watch that has more to send. One goroutine and one connection carry less than many, so a watch
// that may lose its history is told to get its own.
func (s *sharedWatches) catchUp(w *sharedWatch) {
	sent := wholeRevision(w.watch.At())
	if len(w.held) > 0 {
		sent = w.heldAfter
	}
	if !w.watch.NearCompaction(sent) {
		s.deliver(w)
		return
	}
	s.remove(w)
	s.send(&mux.Result{Number: w.number, Status: http.StatusSeeOther, Fields: mux.Fields(nil).With(headerRevision, strconv.FormatUint(sent, 10))})
}

// deliver sends up to a chunk of a watch, if it has more and the client has room.
func (s *sharedWatches) deliver(w *sharedWatch) {
	if len(w.held) > 0 {
		w.release()
	} else if w.watch.Behind() && w.room > 0 {
		w.heldAfter = wholeRevision(w.watch.At())
		at, _, err := w.Changes(w.watch.At())
		if err == nil {
			err = w.watch.Advance(at)
		}
		if err != nil {
			s.finish(w, err)
			return
		}
	}
	s.schedule(w)
}

// schedule makes a watch wait for changes, for the client, or behind the others that have more to send.
func (s *sharedWatches) schedule(w *sharedWatch) {
	if !w.hasMore() {
		w.watch.Await()
		return
	}
	w.watch.Yield()
	if w.room > 0 {
		s.behind = append(s.behind, w)
	} else {
		w.waiting = time.Now()
	}
}

func (w *sharedWatch) hasMore() bool { return len(w.held) > 0 || w.watch.Behind() }

// grant lets a watch send more bytes.
func (s *sharedWatches) grant(w *sharedWatch, bytes int64) {
	w.room += bytes
	if !w.waiting.IsZero() && bytes > 0 {
		w.waiting = time.Time{}
		s.schedule(w)
	}
}

// checkRoom ends the watches, or the stream, that have waited too long for room.
func (s *sharedWatches) checkRoom() {
	overdue := func(waiting time.Time) bool { return !waiting.IsZero() && time.Since(waiting) >= roomTimeout }
	for _, w := range s.of {
		if overdue(w.waiting) {
			s.finish(w, os.ErrDeadlineExceeded)
		}
	}
	if overdue(s.waiting) {
		s.breakOff(os.ErrDeadlineExceeded)
	} else if s.waiting.IsZero() && s.room <= 0 && len(s.behind) > 0 {
		s.waiting = time.Now()
	}
}

// reportProgress sends their position to the watches that wait for changes, and ends an unused stream.
func (s *sharedWatches) reportProgress() {
	if len(s.all) == 0 && time.Since(s.lastUsed) >= opstream.IdleTimeout {
		s.end(&failure{
			status: http.StatusRequestTimeout, code: api.CodeRequestTimeout,
			detail: fmt.Sprintf("no watch, and %v: open another stream when you need one", opstream.ErrIdle),
		})
	}
	for _, w := range s.of {
		if w.hasMore() || w.room <= 0 {
			continue
		}
		if _, err := w.Quiet(w.watch.SkipQuiet()); err != nil {
			s.finish(w, err)
		}
	}
}

// finish ends a watch that has begun, unless it has ended already, and tells the client why.
func (s *sharedWatches) finish(w *sharedWatch, why error) {
	if s.all[w.number] != w {
		return
	}
	last := &mux.Result{Status: http.StatusOK}
	switch {
	case errors.Is(why, os.ErrDeadlineExceeded):
		w.logNotReading()
	case len(w.held) > 0: // it may be in the middle of an event
		last = problemResult(s.h.watchFailure(why))
	default:
		w.fail(why)
	}
	s.remove(w)
	last.Number = w.number
	s.send(last)
}

func problemResult(f *failure) *mux.Result {
	problem, _ := json.Marshal(f.problem()) // strings always marshal
	return &mux.Result{Status: f.status, Fields: mux.FieldsOf(http.Header{contentType: typeProblem}), Body: problem}
}

// remove releases a watch, or cancels its start.
func (s *sharedWatches) remove(w *sharedWatch) {
	delete(s.all, w.number)
	w.stop()
	w.held = nil
	if w.watchStream != nil {
		delete(s.of, w.watch)
		w.leave()
	}
}

// close ends all watches. If the node has ended the stream, it tells each of them why, and then the stream.
func (s *sharedWatches) close() {
	why := lostAccess(s.ctx)
	for _, w := range s.all {
		if why != nil && w.watchStream != nil {
			s.finish(w, why)
		} else {
			s.remove(w)
		}
	}
	if why != nil {
		s.send(problemResult(s.h.watchFailure(why)))
		s.flush()
	}
}

// write implements [sink]. It holds what exceeds a window, because on a thin link that would delay the
// events of the other watches. If sending fails, the whole stream ends.
func (w *sharedWatch) write(text []byte) error {
	if len(w.held) == 0 && int64(len(text)) <= w.nextBytes() {
		w.sendPiece(text)
	} else {
		w.held = append(w.held, text)
	}
	return nil
}

// nextBytes is the most that the next result may have. The client grants room only after a whole one, so on a
// thin link it must not fill the stream's window.
func (w *sharedWatch) nextBytes() int64 { return max(smallBytes, min(w.room, w.on.room/8)) }

// release sends the next part of the held text.
func (w *sharedWatch) release() {
	size := min(w.nextBytes(), w.room, w.on.room, int64(len(w.held[0])))
	w.sendPiece(w.held[0][:size])
	if w.held[0] = w.held[0][size:]; len(w.held[0]) == 0 {
		w.held[0], w.held = nil, w.held[1:]
	}
}

func (w *sharedWatch) sendPiece(text []byte) {
	w.room, w.on.room = w.room-int64(len(text)), w.on.room-int64(len(text))
	w.on.send(&mux.Result{Number: w.number, Status: http.StatusPartialContent, Body: text})
}

// send queues a result, and flushes once there is a chunk's worth. It copies no more than a chunk.
func (s *sharedWatches) send(r *mux.Result) {
	copied := min(len(r.Body), watch.ChunkBytes)
	if s.results = append(r.AppendHead(s.results), r.Body[:copied]...); len(s.results) >= watch.ChunkBytes {
		s.flush()
		s.write(r.Body[copied:])
	}
}

func (s *sharedWatches) flush() {
	s.write(s.results)
	s.results = s.results[:0]
}

func (s *sharedWatches) write(frames []byte) {
	if s.broken {
		return
	}
	if err := s.to.write(frames); err != nil {
		s.breakOff(err)
	}
}

// breakOff ends a stream on which nothing more can be sent.
func (s *sharedWatches) breakOff(why error) {
	if errors.Is(why, os.ErrDeadlineExceeded) {
		s.h.opts.Logger.Info("closed a stream of watches: its client is not reading", "client", s.from.Addr())
	}
	s.broken = true
	s.end(nil)
}
