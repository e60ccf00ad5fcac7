package memtransport

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"
)

const (
	chunkSize = 64 << 10
	window    = 16 // chunks sent but not yet read

	// perTimeout is how much of a snapshot must pass in one timeout, as with
	// raft's network transport.
	perTimeout = 256 << 10
)

// InstallSnapshot implements raft.Transport. Data sent before the timeout is delivered
// even if the response is lost, so a complete snapshot may arrive late or twice.
func (e *endpoint) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if e.ctx.Err() != nil {
		return context.Cause(e.ctx)
	}
	r := e.request(id, target, args)
	ctx, cancel := r.within(e.ctx, e.timeout*time.Duration(max(1, args.Size/perTimeout)))
	defer cancel()
	r.body = &body{chunks: make(chan chunk, window), left: args.Size}
	p := r.send(nil)
	sent, whole, err := r.feed(ctx, p.delay, data, args.Size, p.copied)
	close(r.body.chunks)
	if err != nil {
		return err
	}
	if whole && p.copied && !p.lost {
		r.sendCopy(bodyOf(sent), p.delay+p.after)
	}
	return take(r.wait(ctx), resp)
}

// feed sends size bytes of data after r, stopping early if a response arrives or ctx is
// done. If keep is set, it returns the chunks.
func (r *request) feed(ctx context.Context, delay time.Duration, data io.Reader, size int64, keep bool) (sent []chunk, whole bool, err error) {
	buf := make([]byte, min(size, chunkSize))
	for left := size; left > 0; {
		n, err := data.Read(buf[:min(left, chunkSize)])
		left -= int64(n)
		if n > 0 {
			c := chunk{data: bytes.Clone(buf[:n])}
			if keep {
				sent = append(sent, c)
			}
			if !r.push(ctx, c, delay) {
				return nil, false, nil
			}
		}
		if err == io.EOF && left > 0 {
			err = io.ErrUnexpectedEOF
		}
		if err != nil && left > 0 {
			return nil, false, fmt.Errorf("the snapshot ends %d bytes early: %w", left, err)
		}
	}
	return sent, true, nil
}

// push sends one chunk, and blocks while the window is full. It reports whether more may
// follow. A link that is cut stalls it.
func (r *request) push(ctx context.Context, c chunk, delay time.Duration) bool {
	n := r.sender.network
	l, w := n.between(r.link())
	queued, lifted := w.pass(l, len(c.data))
	c.at, c.lifted = time.Now().Add(delay+queued), lifted
	chunks := r.body.chunks
	if n.isCut(r.link()) {
		chunks = nil
	}
	select {
	case chunks <- c:
		return true
	case <-r.reply.there:
	case <-ctx.Done():
	}
	return false
}

// body is the receiver's view of the data after an InstallSnapshot request.
type body struct {
	chunks chan chunk // closed when no more will come
	left   int64
	rest   []byte
	reader context.Context // done when the reader has closed
}

type chunk struct {
	data   []byte
	at     time.Time       // when it arrives
	lifted <-chan struct{} // closed if it arrives sooner; see [wire.pass]
}

// bodyOf returns a body whose chunks have all arrived.
func bodyOf(chunks []chunk) *body {
	b := &body{chunks: make(chan chunk, len(chunks))}
	for _, c := range chunks {
		b.chunks <- c
		b.left += int64(len(c.data))
	}
	close(b.chunks)
	return b
}

// Read implements io.Reader. It ends early, with an error, if the sender did.
func (b *body) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	if len(b.rest) == 0 {
		if err := b.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	b.left -= int64(n)
	return n, nil
}

func (b *body) next() error {
	select {
	case c, ok := <-b.chunks:
		if !ok {
			return fmt.Errorf("the sender gave up %d bytes before the end of the snapshot: %w", b.left, io.ErrUnexpectedEOF)
		}
		b.rest = c.data
		return b.await(c)
	case <-b.reader.Done():
		return errCutOff
	}
}

func (b *body) await(c chunk) error {
	wait := time.Until(c.at)
	if wait <= 0 {
		return nil
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-c.lifted:
		return nil
	case <-b.reader.Done():
		return errCutOff
	}
}
