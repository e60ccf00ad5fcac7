package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

const (
	// busy is how many calls an endpoint serves at a time before they share a stream.
	// Fewer are as fast alone.
	busy = 8

	// openTimeout bounds the opening of a stream.
	openTimeout = 5 * time.Second
	// joinTimeout is how old an opening is for which calls still wait. If none did, a
	// program that begins with thousands of them would open as many connections.
	joinTimeout = 500 * time.Millisecond
	// restWithoutStream is how long an endpoint is not asked for a stream again after
	// there was none: it is older, or behind a proxy that carries none.
	restWithoutStream = time.Minute
)

// streamTo returns the stream to e, if there is one. Else it has one opened, if that is
// worth it.
func (c *Client) streamTo(ctx context.Context, e *endpoint, worth bool) *mux.Conn {
	if s := e.stream.Load(); s != nil && !s.Ended() {
		return s
	}
	if !worth || c.clock() < e.noStream.Load() || c.mayTell(e) != nil {
		return nil
	}
	select {
	case <-c.opening(e):
	case <-ctx.Done():
	}
	return e.stream.Load()
}

// opening has a stream to e opened, if none is being opened already, and returns a
// channel that is closed when there is nothing more to wait for.
func (c *Client) opening(e *endpoint) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.opening == nil {
		join, opened := context.WithTimeout(context.Background(), joinTimeout)
		e.opening = join.Done()
		go c.openStream(e, opened)
	}
	return e.opening
}

func (c *Client) openStream(e *endpoint, opened func()) {
	ctx, cancel := context.WithTimeout(context.Background(), openTimeout)
	defer cancel()
	var header http.Header
	if c.authorization != "" {
		header = http.Header{"Authorization": {c.authorization}}
	}
	s, err := mux.Open(ctx, c.transport, e.url, header)
	switch {
	case err == nil:
		e.stream.Store(s)
	case errors.Is(err, mux.ErrNoStreams), ctx.Err() != nil:
		e.noStream.Store(c.clock() + int64(restWithoutStream))
	default: // it cannot be reached
		e.noStream.Store(c.clock() + int64(restAfterFailure))
	}
	e.mu.Lock()
	e.opening = nil
	e.mu.Unlock()
	opened()
	if err != nil {
		return
	}
	k, cluster := c.known.Load(), clusterIn(s.Common())
	k.saw(cluster, 0)
	if k.isOther(cluster) {
		s.Close() // the next one has a session, once the client knows that cluster
		return
	}
	if k.session.Load() != nil {
		return
	}
	// Without a session, writes have a key each, which costs more.
	var created api.Session
	r, err := s.Do(ctx, &mux.Operation{Method: http.MethodPost, Target: "/sessions"}, time.Time{})
	if err == nil && r.Status == http.StatusOK && json.Unmarshal(r.Body, &created) == nil {
		k.session.CompareAndSwap(nil, &session{id: created.ID})
	}
}

// sendOn sends r to e on a stream.
func (c *Client) sendOn(ctx context.Context, s *mux.Conn, e *endpoint, r *call, until time.Time) (answer, error) {
	cluster := clusterIn(s.Common())
	if r.of.isOther(cluster) {
		return answer{}, otherCluster(e, cluster, r.of.id())
	}
	o := mux.Operation{Method: r.method, Target: r.path, Fields: c.fields(ctx, r), Body: r.body}
	if !o.Fits() {
		return answer{}, mux.ErrNotBegun
	}
	result, err := s.Do(ctx, &o, until)
	if err != nil {
		return answer{}, fmt.Errorf("%s: %w", e.url, err)
	}
	e.answered()
	if result.Status != http.StatusOK {
		header := result.Fields.Header()
		r.of.saw(cluster, revisionIn(header))
		r.of.counted(header.Get(api.HeaderAnswered))
		return answer{}, refusal(e, result.Status, header, result.Body)
	}
	a := answer{body: result.Body}
	for name, value := range result.Fields.All() {
		switch string(name) {
		case api.HeaderNode:
			a.node = string(value)
		case api.HeaderRevision:
			a.revision = parseRevision(string(value))
		case api.HeaderAnswered:
			r.of.counted(string(value))
		case "Etag":
			a.modRevision, _ = api.ParseETag(string(value))
		}
	}
	if common := s.Common()[api.HeaderNode]; a.node == "" && common != nil {
		a.node = common[0]
	}
	r.of.saw(cluster, a.revision)
	return a, nil
}

// isForgotten says of an error that the cluster does not know whether an earlier try of
// the write was applied.
func isForgotten(err error) bool {
	var answered *Error
	return errors.As(err, &answered) && answered.Code == "idempotency_key_expired"
}

// lacksSession says of an error that the cluster does not know the write's session.
func lacksSession(err error) bool {
	var answered *Error
	return errors.As(err, &answered) && answered.Code == "session_not_found"
}

// mostUnacknowledged is less than what the cluster remembers of a session.
const mostUnacknowledged = 8000

// session numbers the writes of a client. The cluster applies each number once, and
// forgets the answers to those that are over.
type session struct {
	id string

	mu   sync.Mutex
	last uint64
	over uint64                   // all up to this one are
	also [mostUnacknowledged]bool // above it, by the remainder of the number
}

// begin returns the number of the next write, and its place in the session. It is 0
// while too many are not over.
func (s *session) begin() (number uint64, place string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last-s.over >= mostUnacknowledged {
		return 0, ""
	}
	s.last++
	b := append(make([]byte, 0, 64), s.id...)
	b = strconv.AppendUint(append(b, '/'), s.last, 10)
	b = strconv.AppendUint(append(b, '/'), s.over, 10)
	return s.last, string(b)
}

// end says that a write is over: it is not sent again.
func (s *session) end(number uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.also[number%mostUnacknowledged] = true
	for s.also[(s.over+1)%mostUnacknowledged] {
		s.over++
		s.also[s.over%mostUnacknowledged] = false
	}
}
