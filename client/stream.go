package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// Calls use a node's stream in three cases:
//
//   - Many are in flight. They wait for the stream, or a program that starts with thousands of calls would open
//     as many connections.
//   - Routine calls recur. The stream is opened in the background, and only they use it: on a thin link, a large
//     call would hold up the others.
//   - The node is embedded in this process.

const (
	// streamThreshold is the number of concurrent calls to an endpoint that are many.
	streamThreshold = 8
	// Calls recur once an endpoint has had recurringCalls, without a pause of recurringPause.
	recurringCalls = 16
	recurringPause = time.Minute
	// The sizes of the largest routine request, and of its response.
	maxRoutineBody     = 4 << 10
	maxRoutineResponse = 32 << 10
	// sessionWrites is how many writes succeed on a stream before the client opens a session, which is replicated.
	sessionWrites = 4

	// openTimeout bounds the opening of a stream.
	openTimeout = 5 * time.Second
	// joinTimeout is how long calls wait for a stream that is being opened.
	joinTimeout = 500 * time.Millisecond
	// noStreamCooldown is the delay before asking an endpoint for a stream again after it
	// offered none, because it is behind a proxy that blocks or delays streams.
	noStreamCooldown = time.Minute
)

// isRoutine reports whether c is a small call for a key, a transaction or a lease.
func (c *call) isRoutine() bool {
	return (c.routine || len(c.changes) > 0) && len(c.body) <= maxRoutineBody
}

// suits reports whether r, one of a few calls in flight, neither holds up others on the stream to e, nor can
// cost a lease there. A response's size is known only afterwards, so a large one predicts more.
func (e *endpoint) suits(r *call, inFlight int32, now int64) bool {
	if r.renews {
		return e.renewals.Load() >= inFlight
	}
	return r.isRoutine() && now >= e.largeUntil.Load()
}

// streamTo returns the stream to e that r should use, or nil. inFlight counts the calls to e, including r.
func (c *Client) streamTo(ctx context.Context, e *endpoint, r *call, inFlight int32) *mux.Conn {
	if inFlight == streamThreshold {
		c.busy.Store(true)
	}
	waits, now := inFlight >= streamThreshold || e.local != nil, c.clock()
	if !waits && !e.suits(r, inFlight, now) {
		return nil
	}
	if s := e.stream.Load(); s != nil && !s.Ended() {
		return s
	}
	if !waits && !e.recurs(now) || now < e.noStream.Load() || c.checkCleartext(e) != nil {
		return nil
	}
	opened := c.opening(e)
	if !waits {
		return nil
	}
	if opened != nil {
		select {
		case <-opened:
		case <-cmp.Or(r.inUse, ctx).Done():
		case <-ctx.Done():
		}
	}
	return e.stream.Load()
}

// recurs counts a routine call that has found no stream, and reports whether such calls recur.
func (e *endpoint) recurs(now int64) bool {
	if now-e.lastAlone.Swap(now) > int64(recurringPause) {
		e.alone.Store(0)
	}
	return e.alone.Add(1) >= recurringCalls
}

// opening starts to open a stream to e, unless that is in progress, and returns a channel that
// is closed when callers should stop waiting. It returns nil if a stream has been opened since the
// caller looked.
func (c *Client) opening(e *endpoint) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := e.stream.Load(); s != nil && !s.Ended() {
		return nil
	}
	if e.opening == nil {
		within := joinTimeout
		if e.local != nil { // no proxy is in the way
			within = openTimeout
		}
		join, opened := context.WithTimeout(context.Background(), within)
		e.opening = join.Done()
		go c.openStream(c.probes.Load().ctx, e, opened)
	}
	return e.opening
}

// openStream opens a stream to e, unless the client is closed first.
func (c *Client) openStream(open context.Context, e *endpoint, opened func()) {
	defer opened()
	ctx, cancel := context.WithTimeout(open, openTimeout)
	defer cancel()
	var header http.Header
	if c.authorization != "" {
		header = http.Header{"Authorization": {c.authorization}}
	}
	s, err := mux.Open(ctx, c.transport, e.url, header)
	if err == nil && c.holdsBack(ctx, e, s) {
		s.Close()
		err = mux.ErrNoStreams
	}
	refusal, _ := errors.AsType[*mux.RefusedError](err)
	starting := refusal != nil && refusal.Status == http.StatusServiceUnavailable
	switch {
	case err == nil:
		k, cluster := c.state.Load(), clusterIn(s.Common())
		k.observe(cluster, 0)
		k.keyedWrites.Store(0) // the cluster may have evicted the last session
		if e.stream.Store(s); k.isOther(cluster) || open.Err() != nil {
			s.Close()
		}
	case e.local != nil, open.Err() != nil:
	case errors.Is(err, mux.ErrNoStreams) && !starting, ctx.Err() != nil:
		e.noStream.Store(c.clock() + int64(noStreamCooldown))
	default: // it is down, or starting
		e.noStream.Store(c.clock() + int64(failureCooldown))
	}
	e.alone.Store(0)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.opening = nil
}

// openSession opens a session on a stream. Without one, each write needs an idempotency key, which costs more.
func (s *clusterState) openSession(on *mux.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	var created api.Session
	r, err := on.Do(ctx, &mux.Operation{Method: http.MethodPost, Target: "/sessions"}, time.Time{})
	if err == nil && r.Status == http.StatusOK && api.Unmarshal(r.Body, &created) == nil {
		s.session.CompareAndSwap(nil, &session{id: created.ID})
	} else if err != nil || r.Status >= http.StatusTooManyRequests {
		s.keyedWrites.Store(0)
	}
}

// do is [mux.Conn.Do] on a stream to e. An embedded node serves a read without the connection.
func (e *endpoint) do(ctx context.Context, s *mux.Conn, o mux.Operation, until time.Time) (mux.Result, error) {
	if e.local != nil && o.Method == http.MethodGet {
		switch r := e.local.Read(ctx, new(o)); {
		case r == nil:
		case r.Status != http.StatusOK && ctx.Err() != nil:
			return mux.Result{}, ctx.Err()
		default:
			return *r, nil
		}
	}
	return s.Do(ctx, &o, until)
}

// sendOn sends r to e on a stream.
func (c *Client) sendOn(ctx context.Context, s *mux.Conn, e *endpoint, r *call, until time.Time) (response, error) {
	cluster := clusterIn(s.Common())
	if r.state.isOther(cluster) {
		return response{}, otherCluster(e, cluster, r.state.id())
	}
	o := mux.Operation{Method: r.method, Target: r.path, Fields: c.fields(ctx, r), Body: r.body}
	if !o.Fits() {
		return response{}, mux.ErrNotStarted
	}
	result, err := e.do(ctx, s, o, until)
	if pending, is := errors.AsType[*mux.PendingError](err); is {
		r.unanswered = append(r.unanswered, unanswered{e, pending.Done})
	}
	if err != nil {
		return response{}, fmt.Errorf("%s: %w", e.url, err)
	}
	e.answered()
	if result.Status != http.StatusOK {
		header := result.Fields.Header()
		r.state.observe(cluster, revisionIn(header))
		r.state.observeAnswered(header.Get(api.HeaderAnswered))
		return response{}, responseError(e, result.Status, header, result.Body)
	}
	if r.key != "" && r.state.session.Load() == nil && r.state.keyedWrites.Add(1) == sessionWrites {
		go r.state.openSession(s)
	}
	a := response{body: result.Body}
	for name, value := range result.Fields.All() {
		switch string(name) {
		case api.HeaderNode:
			a.node = string(value)
		case api.HeaderRevision:
			a.revision = parseRevision(string(value))
		case api.HeaderAnswered:
			r.state.observeAnswered(string(value))
		case "Etag":
			a.modRevision, _ = api.ParseETag(string(value))
		}
	}
	if common := s.Common()[api.HeaderNode]; a.node == "" && common != nil {
		a.node = common[0]
	}
	r.state.observe(cluster, a.revision)
	return a, nil
}

// isForgotten reports whether err means that the cluster no longer knows if an earlier attempt
// of the write was applied.
func isForgotten(err error) bool {
	answered, is := errors.AsType[*Error](err)
	return is && answered.Code == api.CodeIdempotencyKeyExpired
}

// lacksSession reports whether err means that the cluster does not know the write's session.
func lacksSession(err error) bool {
	answered, is := errors.AsType[*Error](err)
	return is && answered.Code == api.CodeSessionNotFound
}

// maxUnacknowledged is less than the number of responses the cluster keeps per session.
const maxUnacknowledged = 8000

// session numbers a client's writes. The cluster applies each number once, and drops the
// responses to finished writes.
type session struct {
	id string

	mu           sync.Mutex
	last         uint64
	acknowledged uint64                  // all writes up to this number are finished
	finished     [maxUnacknowledged]bool // finished writes above that, indexed by number modulo the length
}

// begin returns the number of the next write and its session header. The number is 0 while too
// many writes are unfinished.
func (s *session) begin() (number uint64, place string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last-s.acknowledged >= maxUnacknowledged {
		return 0, ""
	}
	s.last++
	b := append(make([]byte, 0, 64), s.id...)
	b = strconv.AppendUint(append(b, '/'), s.last, 10)
	b = strconv.AppendUint(append(b, '/'), s.acknowledged, 10)
	return s.last, string(b)
}

// end marks a write as finished: it will not be sent again.
func (s *session) end(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finished[number%maxUnacknowledged] = true
	for s.finished[(s.acknowledged+1)%maxUnacknowledged] {
		s.acknowledged++
		s.finished[s.acknowledged%maxUnacknowledged] = false
	}
}
