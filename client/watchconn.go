package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// The first few watches at an endpoint get a connection each, with GET /watch. The others share one stream,
// POST /watch, unless an older node or a proxy refuses or delays that. Calls have a stream of their own, so that events
// never delay them. A watch that falls far behind on the stream resumes with GET /watch.

const (
	// maxLoneWatches is how many watches of an endpoint start without a stream.
	maxLoneWatches = 4

	// longestSilence is how long a watch may be silent. A node sends a progress event every 15 seconds.
	longestSilence = 45 * time.Second

	// bufferingTimeout is how long a stream may take to open, in addition to a few round trips. After
	// that, a proxy must be buffering it.
	bufferingTimeout = time.Second
)

// eventSource is the event stream of one watch at one node.
type eventSource interface {
	// Next returns the next piece of its text, which is valid until the next call.
	Next() ([]byte, error)
	Close()
}

// openWatch sends the request of a watch to e, and waits until it is accepted. The result fails when ctx
// ends, e is abandoned, or the connection stays silent.
func (c *Client) openWatch(ctx context.Context, e *endpoint, r *call) (eventSource, error) {
	if s := c.joinWatchStream(e); s != nil {
		events, err := c.openShared(ctx, e, s, r)
		if err == nil {
			return events, nil
		}
		if e.sharing.leave(s); !errors.Is(err, mux.ErrNoStreams) {
			return nil, err
		}
		e.sharing.addLone(1)
	}
	return c.openLone(ctx, e, r)
}

// watchSharing decides which watches of an endpoint share a stream.
type watchSharing struct {
	mu      sync.Mutex
	lone    int          // watches with a connection of their own
	stream  *watchStream // for new watches; nil if there is none
	refused bool         // the endpoint answers requests, but carries no stream
}

// watchStream is a stream of watches. It is closed when the last of them leaves.
type watchStream struct {
	opened chan struct{} // closed when watches or err is set
	close  context.CancelFunc

	// Guarded by the lock of watchSharing.
	users   int
	watches *mux.Watches
	err     error
}

// joinWatchStream returns the stream for a new watch. It may still be opening: the watch then waits, because it would
// keep a connection of its own for good. If it returns nil, it has counted the watch as a lone one.
func (c *Client) joinWatchStream(e *endpoint) *watchStream {
	sh := &e.sharing
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if s := sh.stream; s == nil || s.err != nil || s.watches != nil && s.watches.Ended() {
		if sh.refused || sh.lone < maxLoneWatches {
			sh.lone++
			return nil
		}
		ctx, cancel := context.WithCancel(e.inUse.Load().ctx)
		sh.stream = &watchStream{opened: make(chan struct{}), close: cancel}
		go c.openWatchStream(ctx, e, sh.stream)
	}
	sh.stream.users++
	return sh.stream
}

func (sh *watchSharing) leave(s *watchStream) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if s.users--; s.users > 0 {
		return
	}
	if s.close(); sh.stream == s {
		sh.stream = nil
	}
}

func (sh *watchSharing) addLone(n int) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.lone += n
}

// failed records why an attempt of a watch has ended. The endpoint is asked for a stream again if its node may
// be restarting, perhaps with a newer release, or has only refused the client's credentials.
func (sh *watchSharing) failed(why error) {
	if kindOf(why) == permanent && !errors.Is(why, ErrUnauthorized) || errors.Is(why, ErrTooManyRequests) {
		return
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.refused = false
}

// openWatchStream opens s, which then lasts until ctx ends.
func (c *Client) openWatchStream(ctx context.Context, e *endpoint, s *watchStream) {
	watches, err := c.dialWatches(ctx, e)
	if err == nil {
		context.AfterFunc(ctx, watches.Close)
	}
	e.sharing.mu.Lock()
	defer e.sharing.mu.Unlock()
	s.watches, s.err = watches, err
	if errors.Is(err, mux.ErrNoStreams) {
		e.sharing.refused = true
	}
	close(s.opened)
}

// dialWatches returns [mux.ErrNoStreams] only if e has just answered a plain request. Otherwise thousands of
// watches would take a connection each, and keep it, because their node was restarting or slow.
func (c *Client) dialWatches(ctx context.Context, e *endpoint) (*mux.Watches, error) {
	began := time.Now()
	pinging, cancel := context.WithTimeout(ctx, longestSilence)
	defer cancel()
	resp, err := c.open(pinging, e, &call{method: http.MethodGet, path: "/healthz"})
	if err == nil {
		_, _ = readAll(resp) // so that the stream can use its connection
		_ = resp.Body.Close()
	} else if refusal, is := errors.AsType[*Error](err); !is || refusal.kind() != permanent { // a proxy may hide that path
		return nil, err
	}
	var header http.Header
	if c.authorization != "" {
		header = http.Header{"Authorization": {c.authorization}}
	}
	within := bufferingTimeout + 4*time.Since(began)
	if e.local != nil { // no proxy is in the way
		within = longestSilence
	}
	opening, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	watches, err := mux.OpenWatches(opening, c.transport, e.url, header)
	if err == nil {
		if !c.holdsBack(pinging, e, watches) {
			return watches, nil
		}
		watches.Close()
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%s: %w", e.url, ctx.Err())
	}
	if refused, is := errors.AsType[*mux.RefusedError](err); is {
		if why := responseError(e, refused.Status, refused.Fields.Header(), refused.Body); kindOf(why) == notServed {
			return nil, why
		}
	}
	return nil, mux.ErrNoStreams // if the node refuses the client for good, GET /watch tells why
}

// sharedWatch is a watch on a stream.
type sharedWatch struct {
	*mux.Feed
	at     *endpoint
	stream *watchStream
}

// openShared returns [mux.ErrNoStreams] if the watch needs a connection of its own.
func (c *Client) openShared(ctx context.Context, e *endpoint, s *watchStream, r *call) (eventSource, error) {
	select {
	case <-s.opened:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s.err != nil {
		return nil, s.err
	}
	o := mux.Operation{Method: r.method, Target: r.path, Fields: c.fields(ctx, r)}
	if id := r.state.id(); id != "" {
		o.Fields = o.Fields.With(api.HeaderCluster, id)
	}
	if !o.Fits() {
		return nil, mux.ErrNoStreams
	}
	feed, cluster := s.watches.Start(ctx, &o), clusterIn(s.watches.Common())
	if err := feed.Wait(); err != nil {
		feed.Close()
		return nil, sharedWatchError(e, r, cluster, err)
	}
	e.answered()
	r.state.observe(cluster, r.minRevision)
	return &sharedWatch{feed, e, s}, nil
}

// sharedWatchError converts the error of a watch that was not accepted.
func sharedWatchError(e *endpoint, r *call, cluster string, err error) error {
	refused, is := errors.AsType[*mux.RefusedError](err)
	if !is {
		return fmt.Errorf("%s: %w", e.url, err)
	}
	e.answered()
	header := refused.Fields.Header()
	r.state.observe(cluster, revisionIn(header))
	return responseError(e, refused.Status, header, refused.Body)
}

// farBehindError means that the node wants a shared watch to resume on a connection of its own.
type farBehindError struct {
	sent uint64 // the watch has got all changes up to this revision, and perhaps more
}

func (farBehindError) Error() string { return "keyval: the watch has fallen behind on its stream" }

func (w *sharedWatch) Next() ([]byte, error) {
	piece, err := w.Feed.Next()
	last, is := errors.AsType[*mux.RefusedError](err)
	switch {
	case !is:
		return piece, err
	case last.Status == http.StatusSeeOther:
		return nil, farBehindError{revisionIn(last.Fields.Header())}
	}
	return nil, responseError(w.at, last.Status, last.Fields.Header(), last.Body)
}

func (w *sharedWatch) Close() {
	w.Feed.Close()
	w.at.sharing.leave(w.stream)
}

// loneWatch is a watch with a connection of its own.
type loneWatch struct {
	body    io.Reader
	buffer  []byte      // as the last read has left it
	silence *time.Timer // runs only while it waits: a slow caller is not a silent node
	close   func()
}

// openLone opens a watch that was counted as a lone one.
func (c *Client) openLone(ctx context.Context, e *endpoint, r *call) (eventSource, error) {
	ctx, cancel := context.WithCancel(ctx)
	silence, stop := time.AfterFunc(longestSilence, cancel), context.AfterFunc(e.inUse.Load().ctx, cancel)
	release := func() {
		stop()
		silence.Stop()
		cancel()
		e.sharing.addLone(-1)
	}
	resp, err := c.open(ctx, e, r) //nolint:bodyclose // Close does
	if err != nil {
		release()
		return nil, err
	}
	return &loneWatch{body: resp.Body, silence: silence, close: func() {
		_ = resp.Body.Close() // it was only read
		release()
	}}, nil
}

// The buffer of a lone watch starts small, and doubles whenever a read fills it.
const minWatchBuffer, maxWatchBuffer = 512, 256 << 10

func (w *loneWatch) Next() ([]byte, error) {
	if size := cap(w.buffer); len(w.buffer) == size && size < maxWatchBuffer {
		w.buffer = make([]byte, max(minWatchBuffer, 2*size))
	}
	w.silence.Reset(longestSilence)
	defer w.silence.Stop()
	n, err := io.ReadAtLeast(w.body, w.buffer[:cap(w.buffer)], 1)
	w.buffer = w.buffer[:n]
	return w.buffer, err
}

func (w *loneWatch) Close() { w.close() }
