package opstream

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/internal/inorder"
)

// stream is one connection. It serves its operations concurrently, each like a separate request.
type stream struct {
	*Server
	api      API
	scale    int  // of the limits on operations in flight
	relays   bool // see API.Relays
	conn     Conn
	ctx      context.Context // of the operations; ends when no result can be sent
	cancel   context.CancelFunc
	serving  sync.WaitGroup
	work     chan func()   // to an idle worker; see run
	workers  atomic.Int64  // goroutines that have offered to become one
	reserved atomic.Int64  // bytes of the server's memory reserved for operation bodies
	queued   chan struct{} // closed once the last ordered operation cannot be overtaken; only read uses it

	mu      sync.Mutex
	changed *sync.Cond // signals changes to the fields below
	count   int        // operations in flight
	bytes   int
	results []byte // waiting to be sent
	spare   []byte // a buffer for the next ones
	sending bool
	ended   error // why no further operation is read
}

// Serve serves a stream until the client or the server ends it. Its operations run in ctx.
func (s *Server) Serve(ctx context.Context, conn Conn, api API) {
	st := &stream{Server: s, api: api, scale: 1, conn: conn}
	if api.Relays() {
		st.scale, st.relays = relayScale, true
	}
	st.changed = sync.NewCond(&st.mu)
	st.ctx, st.cancel = context.WithCancel(ctx)
	defer st.cancel()
	defer context.AfterFunc(st.ctx, st.wake)()
	defer context.AfterFunc(s.ctx, func() { st.stop(ErrEnded) })()
	defer api.AfterRevoked(func(why error) { st.stop(revokedError{why}) })()
	st.work = make(chan func())
	detach := st.attach()
	err := st.read()
	close(st.work)
	notify := errors.Is(err, ErrEnded) || errors.Is(err, ErrIdle) || errors.Is(err, mux.ErrMalformed) || errors.As(err, new(revokedError))
	if errors.Is(err, io.EOF) { // the client waits for results
		defer conn.AfterGone(st.ctx, st.cancel)()
	} else if st.stop(err); !notify { // the client is gone
		st.cancel()
	}
	detach()
	st.serving.Wait()
	s.Memory.Release(st.reserved.Swap(0)) // operations that were read but not started
	if notify {                           // result number 0 is about the stream itself
		st.finish(0, 0, api.Fail(err, nil).Append)
	}
}

func (s *stream) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}

// read starts operations until the stream ends, and returns the reason.
func (s *stream) read() error {
	in := bufio.NewReaderSize(s.conn, 64<<10)
	pending := newBatches()
	for {
		ready := mux.Ready(in)
		if !s.flush(pending, !ready) {
			return s.ctx.Err()
		}
		if !ready {
			if err := s.allowIdle(); err != nil {
				return err
			}
		}
		limits := s.Node.Limits()
		o, err := s.next(in, s.MaxBody()+limits.Key, pending)
		if err != nil {
			s.flush(pending, true)
			return s.endReason(err)
		}
		if err := s.api.Begin(); err != nil {
			if !s.refuse(&o, &QuotaError{o.Method, err}) {
				return s.ctx.Err()
			}
			continue
		}
		ordered := false
		if s.relays {
			o.Fields, ordered = bytes.CutPrefix(o.Fields, []byte(inorder.Field))
		}
		ctx, alone := s.api.Alone(s.ctx, &o)
		if !alone && !ordered && s.gather(pending, &o, limits) {
			continue
		}
		if !s.begin(1, len(o.Body)) {
			return s.ctx.Err()
		}
		if ordered {
			s.startInOrder(ctx, &o)
		} else {
			s.run(func() { s.serve(ctx, &o) })
		}
	}
}

// maxWorkers is how many goroutines a stream keeps for later operations.
const maxWorkers = 16

// run calls f concurrently, on an idle worker if there is one. A new goroutine would have to grow its stack, which
// takes a seventh of a transaction's time.
func (s *stream) run(f func()) {
	select {
	case s.work <- f:
		return
	default:
	}
	s.serving.Go(func() {
		if f(); s.workers.Add(1) <= maxWorkers {
			for f := range s.work {
				f()
			}
		}
	})
}

// startInOrder serves o once the previous ordered operation is queued for the log, or has ended.
func (s *stream) startInOrder(ctx context.Context, o *mux.Operation) {
	previous, mine := s.queued, make(chan struct{})
	s.queued = mine
	s.serving.Go(func() {
		queued := sync.OnceFunc(func() { close(mine) })
		defer queued()
		if previous != nil {
			<-previous
		}
		s.serve(inorder.NewContext(ctx, queued), o)
	})
}

// refuse fails an operation without serving it.
func (s *stream) refuse(o *mux.Operation, err error) bool {
	if !s.begin(1, len(o.Body)) {
		return false
	}
	r := s.api.Fail(err, nil)
	s.finish(1, len(o.Body), func(results []byte) []byte { return s.appendResult(results, o, r, time.Now()) })
	return true
}

// next reads an operation once there is memory for it.
func (s *stream) next(in *bufio.Reader, limit int, before *batches) (o mux.Operation, err error) {
	size := int64(0)
	if counted, err := in.Peek(4); err == nil {
		size = min(int64(binary.BigEndian.Uint32(counted)), int64(limit))
	}
	if !s.Memory.TryAcquire(size) {
		s.flush(before, true) // which frees some memory
		if err := s.Memory.Acquire(s.ctx, size); err != nil {
			return o, err
		}
	}
	o, err = mux.ReadOperation(in, limit)
	s.Memory.Release(size - int64(len(o.Body)))
	s.reserved.Add(int64(len(o.Body)))
	return o, err
}

// allowIdle sets the read deadline for the next operation.
func (s *stream) allowIdle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		// Some connections, as in tests, do not support deadlines.
		_ = s.conn.SetReadDeadline(time.Now().Add(IdleTimeout))
	}
	return s.ended
}

// stop makes read return err, unless the stream has already ended.
func (s *stream) stop(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended == nil {
		s.ended = err
		_ = s.conn.SetReadDeadline(time.Unix(1, 0)) //nolint:forbidigo // long ago by any clock
	}
}

func (s *stream) endReason(err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.ended != nil:
		return s.ended
	case errors.Is(err, os.ErrDeadlineExceeded):
		return ErrIdle
	}
	return err
}

// serve serves one operation individually.
func (s *stream) serve(ctx context.Context, o *mux.Operation) {
	defer func() {
		if recover() != nil { // the API has logged it, and cannot answer
			s.cancel()
			s.stop(context.Canceled)
		}
	}()
	r, release := s.api.Serve(ctx, o)
	if release != nil {
		defer release()
	}
	r.Number = o.Number
	s.finish(1, len(o.Body), r.Append)
}

const (
	// Backpressure: a stream stops reading when this many operations, or this many bytes, are in
	// flight. The byte limit also applies to unsent results.
	maxInFlight      = 4096
	maxInFlightBytes = 8 << 20
	// A follower's stream has room for more than the leader queues before it sheds load. Backpressure
	// would make all its clients wait behind the one that floods it.
	relayScale = 16
)

// begin waits until the stream has capacity for count operations. It reports false if results can
// no longer be sent.
func (s *stream) begin(count, bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ctx.Err() == nil && s.count > 0 && (s.count+count > s.scale*maxInFlight || s.bytes+bytes > s.scale*maxInFlightBytes) {
		s.changed.Wait()
	}
	s.count += count
	s.bytes += bytes
	return s.ctx.Err() == nil
}

// finish completes count operations. It waits for buffer space, calls add to append their results,
// and sends them. If another goroutine is already sending, that one sends these results too.
func (s *stream) finish(count, bytes int, add func(results []byte) []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.ctx.Err() == nil && len(s.results) > maxInFlightBytes {
		s.changed.Wait()
	}
	if s.ctx.Err() == nil {
		s.results = add(s.results)
	}
	s.api.End(count)
	s.count -= count
	s.bytes -= bytes
	s.reserved.Add(-int64(bytes))
	s.Memory.Release(int64(bytes))
	s.changed.Broadcast()
	if s.sending {
		return
	}
	s.sending = true
	for len(s.results) > 0 && s.ctx.Err() == nil {
		sent := s.results
		s.results = s.spare[:0]
		s.mu.Unlock()
		err := s.conn.Send(sent)
		s.mu.Lock()
		if s.spare = sent; cap(sent) > 2*maxInFlightBytes {
			s.spare = nil
		}
		if err != nil {
			s.cancel()
		}
		s.changed.Broadcast()
	}
	s.sending = false
}
