package mux

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/internal/pooled"
)

const (
	// A feed holds maxUnread for a slow reader, as the buffers of a socket would, so that the reader needs no more
	// of the node's history. Once all feeds of a stream hold streamUnread, each holds only its window, or minUnread.
	minUnread, maxUnread = 256 << 10, maxWindow
	streamUnread         = 32 << 20

	// watchBuffer is small, because net/http fills a buffer as long as data keeps coming. That delays grants on a thin link.
	watchBuffer = 4 << 10

	// A stream of watches is pinged every pingEvery, which also keeps proxies from closing it. It is
	// broken if a ping has no answer within pingTimeout, unless that may be waiting behind a large event.
	pingEvery   = 15 * time.Second
	pingTimeout = 30 * time.Second

	watchPath = "/watch"
)

// Watches is the client side of POST /watch, a stream that carries watches. It is safe for concurrent use.
type Watches struct {
	c    *Conn
	ping *time.Timer // guarded by c.mu
}

// OpenWatches is like [Open] for a stream of watches, which stays open until it is closed or breaks.
func OpenWatches(ctx context.Context, t http.RoundTripper, url string, header http.Header) (*Watches, error) {
	c := &Conn{ping: Operation{Method: http.MethodDelete, Target: watchPath}, feeds: make(map[uint64]*Feed)} // the ping ends no watch
	if err := c.connect(ctx, t, url, watchPath, header, watchBuffer); err != nil {
		return nil, err
	}
	w := &Watches{c: c}
	c.mu.Lock()
	defer c.mu.Unlock()
	w.ping = time.AfterFunc(pingEvery, w.keepAlive)
	return w, nil
}

func (w *Watches) keepAlive() {
	ctx, cancel := context.WithTimeout(context.Background(), pingTimeout)
	defer cancel()
	began := time.Now()
	_, err := w.c.Ping(ctx)
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	if err != nil && w.c.lastPart.Before(began) {
		w.c.Abort()
	} else if w.c.ended == nil && !w.c.closing {
		w.ping.Reset(pingEvery)
	}
}

// Ping is like [Conn.Ping].
func (w *Watches) Ping(ctx context.Context) (time.Duration, error) { return w.c.Ping(ctx) }

// FirstPing is like [Conn.FirstPing].
func (w *Watches) FirstPing() time.Duration { return w.c.firstPing }

// Ended reports whether the stream has stopped accepting watches.
func (w *Watches) Ended() bool { return w.c.Ended() }

// Common is like [Conn.Common].
func (w *Watches) Common() http.Header { return w.c.common }

// Close ends the stream and its watches.
func (w *Watches) Close() {
	w.c.Close()
	w.c.Abort()
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	w.ping.Stop()
}

// Start sends a GET /watch, whose head must fit in a frame. It does not wait for the node. The caller
// must close the feed, which also ends with ctx.
func (w *Watches) Start(ctx context.Context, o *Operation) *Feed {
	c := w.c
	f := &Feed{c: c}
	f.changed.L = &c.mu
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil || c.closing {
		f.err = ErrNotStarted
	} else {
		c.last++
		o.Number, f.number = c.last, c.last
		c.feeds[f.number] = f
		c.post(o)
	}
	f.stop = context.AfterFunc(ctx, func() { f.cancel(ctx.Err()) })
	return f
}

// post sends an operation that has its number, and waits for no result. The caller must hold mu.
func (c *Conn) post(o *Operation) {
	c.unsent = o.Append(c.unsent)
	c.wake.Signal()
}

// A Feed receives the events of one watch. It grants room only for those that it can hold, so a slow
// reader never blocks the stream.
type Feed struct {
	c      *Conn
	number uint64
	stop   func() bool
	lent   pooled.Buffer // has the piece that Next has returned

	// Guarded by c.mu.
	changed sync.Cond
	pieces  []piece
	unread  int    // bytes of pieces
	window  window // follows the rate of the reader
	err     error
}

// A piece is the body of a frame.
type piece struct {
	text  []byte
	frame pooled.Buffer
}

// add takes a result of the watch, and the frame that it refers to. The caller must hold c.mu.
func (f *Feed) add(r Result, frame pooled.Buffer) {
	switch r.Status {
	case http.StatusPartialContent:
		f.pieces = append(f.pieces, piece{r.Body, frame})
		f.hold(len(r.Body))
		f.window.used += len(r.Body)
		f.grant()
		f.changed.Signal()
	case http.StatusOK:
		f.end(io.EOF)
	default:
		f.end(&RefusedError{r})
	}
}

// end makes Next fail after the pieces that have arrived. The caller must hold c.mu.
func (f *Feed) end(err error) {
	f.err = err
	delete(f.c.feeds, f.number)
	f.changed.Signal()
}

// Wait waits until the node has accepted the watch. Otherwise it returns the error of [Feed.Next].
func (f *Feed) Wait() error {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	return f.wait()
}

func (f *Feed) wait() error {
	for len(f.pieces) == 0 {
		if f.err != nil {
			return f.err
		}
		f.changed.Wait()
	}
	return nil
}

// Next returns the next piece of the watch's event stream, which is valid until the next call, or io.EOF after
// the last. If the node has refused or interrupted the watch, the error is a [*RefusedError].
func (f *Feed) Next() ([]byte, error) {
	f.lent.Release()
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	heldUp := len(f.pieces) > 0
	if err := f.wait(); err != nil {
		return nil, err
	}
	p := f.pieces[0]
	f.lent, f.pieces[0], f.pieces = p.frame, piece{}, f.pieces[1:]
	f.window.measure(len(p.text), heldUp, f.c.firstPing)
	f.hold(-len(p.text))
	f.grant()
	return p.text, nil
}

// grant refills the window, as far as the feed can hold more. The caller must hold c.mu.
func (f *Feed) grant() {
	size, most := f.window.size(), maxUnread
	if f.c.unread >= streamUnread {
		most = max(size, minUnread)
	}
	if f.err == nil {
		f.c.refill(f.number, &f.window, min(size, most-f.unread))
	}
}

// hold counts n more bytes as unread. The caller must hold c.mu.
func (f *Feed) hold(n int) {
	f.unread += n
	f.c.unread += n
}

// Close ends the watch.
func (f *Feed) Close() {
	f.stop()
	f.cancel(context.Canceled)
}

func (f *Feed) cancel(why error) {
	f.c.mu.Lock()
	defer f.c.mu.Unlock()
	if f.err == nil {
		f.c.post(&Operation{Number: f.number, Method: http.MethodDelete, Target: watchPath})
	}
	f.pieces = nil
	f.hold(-f.unread)
	f.end(why)
}
