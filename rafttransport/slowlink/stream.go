package slowlink

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"
)

const (
	minPiece = 1500 // an Ethernet packet
	maxPiece = 64 << 10

	// window is the most that one direction of a connection holds. Beyond it the sender blocks, as
	// it does when a TCP window is full.
	window = 16 << 20
)

// pieceSize returns how much a connection may send before the others get their turn: what takes
// about 5 ms.
func (c *Config) pieceSize() int {
	if c.BytesPerSecond <= 0 {
		return maxPiece
	}
	return int(min(max(c.BytesPerSecond/200, minPiece), maxPiece))
}

// A wire is one direction of a link, which sends one piece at a time.
type wire struct {
	mu   sync.Mutex
	free time.Time // when the last reserved piece has been sent
}

// reserve returns when the wire starts to send n bytes that are ready now, and when they arrive.
func (w *wire) reserve(c *Config, now time.Time, n int) (start, arrival time.Time) {
	if c.BytesPerSecond <= 0 {
		return now, now.Add(c.Delay)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	start = now
	if w.free.After(now) {
		start = w.free
	}
	w.free = start.Add(time.Duration(n) * time.Second / time.Duration(c.BytesPerSecond))
	return start, w.free.Add(c.Delay)
}

// reset forgets the reservations, which were made at another speed.
func (w *wire) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.free = time.Time{}
}

// A piece is the result of one read: data, or the error that ended the stream.
type piece struct {
	data    []byte
	err     error
	arrival time.Time
}

// copy carries one direction of a connection. The end of the stream is delayed like its data.
func (l *Link) copy(ctx context.Context, to, from *net.TCPConn, w *wire) {
	ctx, cancel := context.WithCancel(ctx)
	q := newQueue()
	var reading sync.WaitGroup
	reading.Go(func() { l.read(ctx, q, from, w) })
	err := l.deliver(ctx, to, q)
	cancel()
	q.close()
	if errors.Is(err, io.EOF) {
		_ = to.CloseWrite()
	} else {
		// Closing to would drop what it has sent and the other direction has not read yet.
		_, _ = to.CloseWrite(), from.SetReadDeadline(time.Now())
	}
	reading.Wait()
}

// read fills q until the stream ends.
func (l *Link) read(ctx context.Context, q *queue, from *net.TCPConn, w *wire) {
	t := newTimer(ctx)
	defer t.stop()
	// A large buffer would hide the bandwidth limit from the sender.
	_ = from.SetReadBuffer(2 * maxPiece)
	buf := make([]byte, maxPiece)
	for {
		n, err := from.Read(buf[:l.config.Load().pieceSize()])
		start, arrival := w.reserve(l.config.Load(), time.Now(), n)
		// Reading on when the wire starts this piece keeps it busy, without a backlog.
		if !q.push(piece{bytes.Clone(buf[:n]), err, arrival}) || err != nil || t.sleepUntil(start) != nil {
			return
		}
	}
}

// deliver writes the pieces of q at their arrival times, and returns the error that ended them.
func (l *Link) deliver(ctx context.Context, to *net.TCPConn, q *queue) error {
	t := newTimer(ctx)
	defer t.stop()
	defer context.AfterFunc(ctx, q.close)()
	for {
		p, ok := q.pop()
		if !ok {
			return net.ErrClosed
		}
		if err := t.sleepUntil(p.arrival); err != nil {
			return err
		}
		if p.err != nil {
			return p.err
		}
		// Counting first lets a receiver rely on Stats.
		l.late.Add(int64(time.Since(p.arrival)))
		l.writes.Add(1)
		l.bytes.Add(int64(len(p.data)))
		if _, err := to.Write(p.data); err != nil {
			return err
		}
	}
}

// A queue holds the pieces in flight, up to a window, for one writer and one reader.
type queue struct {
	mu      sync.Mutex
	changed sync.Cond
	pieces  []piece
	bytes   int
	closed  bool
}

func newQueue() *queue {
	q := new(queue)
	q.changed.L = &q.mu
	return q
}

// push adds p when there is space. It returns false if q is closed.
func (q *queue) push(p piece) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.bytes >= window && !q.closed {
		q.changed.Wait()
	}
	q.pieces, q.bytes = append(q.pieces, p), q.bytes+len(p.data)
	q.changed.Broadcast()
	return !q.closed
}

// pop waits for the oldest piece and removes it. It returns false if q is closed.
func (q *queue) pop() (p piece, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.pieces) == 0 && !q.closed {
		q.changed.Wait()
	}
	if q.closed {
		return p, false
	}
	p, q.pieces[0] = q.pieces[0], piece{}
	q.pieces, q.bytes = q.pieces[1:], q.bytes-len(p.data)
	q.changed.Broadcast()
	return p, true
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.changed.Broadcast()
}

// sleep waits on one of Go's timers until the given time, or until ctx ends.
func sleep(ctx context.Context, until time.Time) error {
	d := time.Until(until)
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
