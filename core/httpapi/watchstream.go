package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"runtime/debug"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/watch"
)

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
		s.h.opts.Logger.Info("a watch was cut: its client does not read", "client", s.from.shows.from)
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
