package watch

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

// ErrClosed ends the watches of a stopping node. They can resume on another node.
var ErrClosed = errors.New("the node is shutting down")

// shutdownGrace is how long clients have to read the end of their watches when the node shuts down.
// On a busy machine the node itself uses up some of it.
const shutdownGrace = 3 * time.Second

// Feed is what watches need from a node.
type Feed interface {
	// News returns a channel that is closed at the next state change.
	News() <-chan struct{}
	// Revision returns the revision of the latest change.
	Revision() uint64
	Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error)
	Scan(after uint64) (scan *fsm.Scan, from uint64)
	Compacted() (oldest uint64, lossless uint32)
}

// Hub manages the watches of a node. One goroutine scans all changes, so that a watch whose range
// does not change adds no cost to writes. Another gives turns to the watches that have something to
// deliver. Each watch then reads its changes from the state's history at its own pace.
type Hub struct {
	feed Feed

	mu     sync.Mutex
	count  int
	budget budget
	active []*Watch // all but those that wait for a quiet period to end
	topics *topic   // the root
	scan   *fsm.Scan
	seen   uint64 // revision up to which changes were scanned
	turns  *turns
	left   chan struct{} // closed when the last watch has ended
	closed bool
	ended  chan struct{} // closed when closed is set

	conns  map[*Watch]io.Closer
	chunks []*Chunks
}

// NewHub returns a hub. Close it to end the watches; without watches it holds nothing but memory.
func NewHub(f Feed, l Limits) *Hub {
	return &Hub{feed: f, budget: newBudget(l), conns: map[*Watch]io.Closer{}, ended: make(chan struct{})}
}

// End ends all watches with [ErrClosed], and refuses new ones. It does not wait.
func (h *Hub) End() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.closed {
		h.closed = true
		close(h.ended)
	}
}

// Close ends all watches, and waits until each client was notified or its grace period is over.
func (h *Hub) Close() {
	h.End()
	h.mu.Lock()
	left, wait := h.left, h.count > 0
	h.mu.Unlock()
	for try := 0; wait && try < 2; try++ {
		select {
		case <-left:
			return
		case <-time.After(shutdownGrace):
			h.closeConns() // this leaves only watches without their own connection
		}
	}
}

// closeConns closes the connections that watches own.
func (h *Hub) closeConns() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, conn := range h.conns {
		_ = conn.Close() // its writer gets an error
	}
}

// Count returns the number of watches.
func (h *Hub) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.count
}

// Behind returns how many revisions the slowest watch has yet to read. A watch lags if its client
// reads slowly or it is waiting for its turn.
func (h *Hub) Behind() uint64 {
	newest, lag := h.feed.Revision(), uint64(0)
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, w := range h.active {
		at := w.reached.Load()
		if l := w.waits; l != nil {
			at = max(at, l.until)
		}
		lag = max(lag, newest-min(at, newest))
	}
	return lag
}

// activate adds w to the active watches, unless it is one.
func (h *Hub) activate(w *Watch) {
	if w.place == 0 {
		h.active = append(h.active, w)
		w.place = len(h.active)
	}
}

// deactivate removes an active watch.
func (h *Hub) deactivate(w *Watch) {
	n := len(h.active) - 1
	last := h.active[n]
	h.active[w.place-1], last.place = last, w.place
	h.active[n], w.place = nil, 0
	h.active = h.active[:n]
}

// Ended returns a channel that is closed when the hub ends its watches. [Watch.Follow] already
// checks it.
func (h *Hub) Ended() <-chan struct{} { return h.ended }

// Join starts a watch of the changes after a position; nil means from now on. The caller must call
// [Watch.Leave].
func (h *Hub) Join(keys fsm.Range, after *fsm.Position) (*Watch, error) {
	return h.NewGroup().Join(keys, after)
}

// begin starts the hub's goroutines, which run until the last watch has left.
func (h *Hub) begin(newest uint64) {
	h.scan, h.seen = h.feed.Scan(newest)
	h.turns, h.left = newTurns(), make(chan struct{})
	go h.scanLoop(h.left)
	go h.deliver(h.turns, h.left)
}

// Leave ends a watch that is no longer being followed.
func (w *Watch) Leave() {
	h := w.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.topics = h.topics.leave(w.keys)
	w.group.watches--
	h.budget.release(w.group.owner, w.group.costOf(w.keys))
	w.stop()
	delete(h.conns, w)
	h.deactivate(w)
	if h.count--; h.count == 0 {
		h.scan.End()
		h.turns.clear()
		close(h.left)
		for _, c := range h.chunks {
			c.clear()
		}
	}
}

// Own registers a connection that serves only this watch. [Hub.Close] closes it if its client does
// not read the end of the watch in time.
func (w *Watch) Own(conn io.Closer) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.conns[w] = conn
}

// scanLoop ends the quiet periods of the ranges that change, until the last watch has left.
func (h *Hub) scanLoop(left <-chan struct{}) {
	for {
		news := h.feed.News()
		h.scanOnce(left)
		select {
		case <-news:
		case <-left:
			return
		}
	}
}

func (h *Hub) scanOnce(left <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-left: // watches that joined since then have their own goroutine
		return
	default:
	}
	h.scanAll()
}

// scanAll scans up to the latest revision. It needs the lock and at least one watch.
func (h *Hub) scanAll() {
	newest := h.feed.Revision()
	if h.scanChanges(); h.seen >= newest {
		return
	}
	// The scanned state was replaced by a snapshot from the leader.
	h.scan.End()
	scan, from := h.feed.Scan(h.seen)
	if from != h.seen {
		h.topics.each(func(t *topic) { h.endQuietPeriod(t, h.seen+1) }) // any range may have changed
	}
	h.scan, h.seen = scan, from
	h.scanChanges()
}

func (h *Hub) scanChanges() {
	changed, revision := h.scan.Changes()
	for c := range changed {
		if c.Deletion == nil {
			h.topics.with(c.Key, func(t *topic) { h.endQuietPeriod(t, c.Revision) })
			continue
		}
		// A range delete may cover a million keys, and the lock is held, so search the topics.
		deleted := func(r fsm.Range) bool { return c.Deletion.Count(r) > 0 }
		h.topics.matching("", deleted, func(t *topic) { h.endQuietPeriod(t, c.Revision) })
	}
	h.seen = revision
}
