package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// ErrFull is wrapped by the error of a [Store] that has no space for an object.
var ErrFull = errors.New("the store is full")

// errRead marks a failure of the store, which says nothing about the object.
var errRead = errors.New("it may be intact, so try again")

// A resumer is a Store that continues interrupted transfers. Its Put keeps what it has sent for the next
// Put of that name.
type resumer interface {
	// GetFrom is like Get, but skips the first bytes.
	GetFrom(ctx context.Context, name string, offset int64) (io.ReadCloser, error)
	// Abort discards what a failed Put has kept.
	Abort(ctx context.Context, name string) error
}

const (
	// basePatience is how long the upload of a base may get no further. The store may then take a newer one.
	basePatience = time.Hour
	// abortGrace is how long an abandoned upload may delay a shutdown.
	abortGrace = 2 * time.Second

	// A download fails after readAttempts in a row that yield nothing, or resumeAttempts once it has begun.
	readAttempts   = 4
	resumeAttempts = 10
)

// A backoff is a pause that doubles from first up to limit.
type backoff struct{ first, limit, last time.Duration }

func (b *backoff) next() time.Duration {
	b.last = min(max(b.first, 2*b.last), b.limit)
	return b.last
}

// wait reports false if ctx ends first.
func (b *backoff) wait(ctx context.Context) bool { return tick.Sleep(ctx, b.next()) }

func (b *backoff) reset() { b.last = 0 }

// retry repeats a step until it succeeds, its error is final, or ctx ends.
func (a *archiver) retry(ctx context.Context, t task, final func(error) bool, step func() error) error {
	return a.retryWith(ctx, t, &backoff{first: minPause, limit: maxPause}, final, step)
}

func (a *archiver) retryWith(ctx context.Context, t task, pause *backoff, final func(error) bool, step func() error) error {
	for {
		err := step()
		if err != nil && (ctx.Err() != nil || final(err)) {
			return err
		}
		if a.status.note(t, err); err == nil || !pause.wait(ctx) {
			return err
		}
	}
}

// put retries an upload, with pauses that grow while it gets no further. Those of a segment stay short,
// because writes are unprotected meanwhile.
func (a *archiver) put(ctx context.Context, t task, final func(error) bool, name string, data io.ReaderAt, size int64) error {
	pause := &backoff{first: minPause, limit: maxPause}
	if t == taskBases {
		pause = &backoff{first: maxPause, limit: maxBasePause}
	}
	source, advanced := &highWaterReader{r: data}, time.Now()
	giveUp := func(err error) bool { return final(err) || t == taskBases && time.Since(advanced) > basePatience }
	err := a.retryWith(ctx, t, pause, giveUp, func() error {
		before := source.mark.Load()
		err := a.store.Put(ctx, name, io.NewSectionReader(source, 0, size), size)
		if source.mark.Load() > before {
			advanced = time.Now()
			pause.reset()
		}
		return err
	})
	if store, ok := a.store.(resumer); ok && err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortGrace)
		defer cancel()
		if err := store.Abort(ctx, name); err != nil {
			a.Logger.Warn("an incomplete upload stays in the bucket until a lifecycle rule aborts it", "object", name, "error", err)
		}
	}
	return err
}

// A highWaterReader records how far it was read.
type highWaterReader struct {
	r    io.ReaderAt
	mark atomic.Int64 // a Put that has stalled may still be reading
}

func (h *highWaterReader) ReadAt(b []byte, offset int64) (int, error) {
	n, err := h.r.ReadAt(b, offset)
	h.mark.Store(max(h.mark.Load(), offset+int64(n)))
	return n, err
}

// readStored calls use with the contents of an object.
func readStored(ctx context.Context, store Store, o *object, use func(io.Reader) error) error {
	r := &resumingReader{ctx: ctx, store: store, name: o.name()}
	defer r.disconnect()
	err := use(r)
	if err != nil && r.failure != nil { // a decoder reports it as damage
		return fmt.Errorf("%w; %w", r.failure, errRead)
	}
	return err
}

// A resumingReader downloads an object, and continues where the store has failed.
type resumingReader struct {
	ctx   context.Context
	store Store
	name  string

	body    io.ReadCloser // nil between attempts
	offset  int64
	failure error // why it has given up
}

func (r *resumingReader) Read(b []byte) (int, error) {
	attempts, pause := readAttempts, backoff{first: 2 * minPause, limit: maxPause}
	if r.offset > 0 {
		attempts = resumeAttempts
	}
	for r.failure == nil {
		n, err := 0, r.connect()
		if err == nil {
			n, err = r.body.Read(b)
			if r.offset += int64(n); err == nil || err == io.EOF { //nolint:errorlint // a wrapped EOF is a failure
				return n, err
			}
		}
		if r.disconnect(); n > 0 {
			return n, nil
		}
		if attempts--; attempts == 0 || !pause.wait(r.ctx) {
			r.failure = err
		}
	}
	return 0, r.failure
}

func (r *resumingReader) connect() (err error) {
	if r.body == nil {
		r.body, err = getFrom(r.ctx, r.store, r.name, r.offset)
	}
	return err
}

func (r *resumingReader) disconnect() {
	if r.body != nil {
		_ = r.body.Close() // read-only
		r.body = nil
	}
}

func getFrom(ctx context.Context, store Store, name string, offset int64) (io.ReadCloser, error) {
	if store, ok := store.(resumer); ok {
		return store.GetFrom(ctx, name, offset)
	}
	body, err := store.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	if _, err := io.CopyN(io.Discard, body, offset); err != nil {
		_ = body.Close() // read-only
		return nil, fmt.Errorf("cannot resume the download: %w", err)
	}
	return body, nil
}
