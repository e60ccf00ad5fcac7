package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/transport/internal/flow"
)

// A sender cannot tell from its writes whether data arrives, because the buffers on the way hold
// megabytes. So it marks a large request or a snapshot,
// and the peer reports how much it has read. The reports pace the transfer and extend its deadline.
const (
	// withReports is set in the kind of a marked request.
	withReports byte = 0x80

	// report begins a message between responses. Four bytes follow, big endian: how many more bytes
	// of marked requests have been read. No MessagePack value begins with this byte.
	report byte = 0xc1

	reportLen = 5

	// reportDelay lets several reads share a report.
	reportDelay = 2 * time.Millisecond

	// The first promptBytes of a connection are reported at once. Until then the sender may have
	// only a few KiB in flight, and a fast link would be idle during the delay.
	promptBytes = 1 << 20
)

// A reporter writes the reports of an accepted connection.
type reporter struct {
	w io.Writer

	writing sync.Mutex // held while a report or a response is written; acquired before mu

	mu         sync.Mutex
	total      int64
	unreported int64
	timer      *time.Timer
}

// note records that n more bytes of marked requests were read.
func (r *reporter) note(n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unreported == 0 {
		delay := reportDelay
		if r.total < promptBytes {
			delay = 0
		}
		r.timer = time.AfterFunc(delay, func() { _ = r.before(func() error { return nil }) }) // the next read fails too
	}
	r.total += n
	r.unreported += n
}

// before writes the pending report, if any, and then calls write. No report interrupts write.
func (r *reporter) before(write func() error) error {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.mu.Lock()
	n := r.unreported
	if r.unreported = 0; n > 0 {
		r.timer.Stop()
	}
	r.mu.Unlock()
	if n > 0 {
		if _, err := r.w.Write(binary.BigEndian.AppendUint32([]byte{report}, uint32(n))); err != nil {
			return err
		}
	}
	return write()
}

// meteredWriter is what a link's requests are written to.
type meteredWriter struct {
	w     io.Writer
	meter *flow.Meter

	// While a marked request is written, stop is not nil. Closing it fails a write that waits.
	stop <-chan struct{}
}

var errStopped = errors.New("the transfer was stopped")

func (m *meteredWriter) Write(p []byte) (written int, err error) {
	if m.stop == nil {
		return m.w.Write(p)
	}
	for written < len(p) && err == nil {
		n := m.meter.Reserve(int64(len(p)-written), m.stop)
		if n == 0 {
			return written, errStopped
		}
		n, err = m.w.Write(p[written:][:n])
		written += n
	}
	return written, err
}

// writeMarked is like writeRequest, but sends only as fast as the peer reports. Another goroutine
// must be in awaitResponse.
func (l link) writeMarked(kind byte, request any, data io.Reader, stop <-chan struct{}) error {
	l.metered.stop = stop
	defer func() { l.metered.stop = nil }()
	return l.writeRequest(kind|withReports, request, data)
}

// marks reports whether r should be written with writeMarked.
func (l link) marks(r *raft.AppendEntriesRequest) bool {
	return l.path.Metered(flow.SizeOf(r))
}

// awaitResponse reads reports until a response begins, and calls progress with the count of each.
func (l link) awaitResponse(progress func(n int64)) error {
	for {
		next, err := l.in.Peek(1)
		if err != nil || next[0] != report {
			return err
		}
		if next, err = l.in.Peek(reportLen); err != nil {
			return err
		}
		n := int64(binary.BigEndian.Uint32(next[1:]))
		_, _ = l.in.Discard(reportLen) // cannot fail
		if err := l.metered.meter.Received(n); err != nil {
			return fmt.Errorf("%s: %w", l.RemoteAddr(), err)
		}
		progress(n)
	}
}

// transfer is like exchange, for a marked request. It fails when the peer has been silent for the
// time that timeout returns, given the number of bytes that it has received.
func (l link) transfer(kind byte, request, response any, data io.Reader, timeout func(received int64) time.Duration) (refusal, err error) {
	if err := l.SetDeadline(time.Now().Add(timeout(0))); err != nil {
		return nil, err
	}
	var received int64
	var reading error
	awaited := make(chan struct{})
	go func() {
		defer close(awaited)
		reading = l.awaitResponse(func(n int64) {
			received += n
			_ = l.SetDeadline(time.Now().Add(timeout(received))) // if it fails, so does the next read
		})
	}()
	err = l.writeMarked(kind, request, data, awaited)
	if err != nil && !errors.Is(err, errStopped) {
		_ = l.raw.Close() // ends the read
		<-awaited
	} else {
		<-awaited
		l.retired.CompareAndSwap(false, err != nil) // the peer has responded in the middle of the request
		err = reading
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		err = fmt.Errorf("%s: no progress within %v, after %d bytes: %w", l.RemoteAddr(), timeout(received), received, os.ErrDeadlineExceeded)
	}
	if err != nil {
		return nil, err
	}
	return l.readResponse(response)
}
