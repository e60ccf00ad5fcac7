package watch

import (
	"errors"
	"io"
	"iter"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

var (
	// ErrClosed ends the watches of a node that stops. They can go on at another one.
	ErrClosed = errors.New("the node is shutting down")
	// ErrTooMany says that a hub has as many watches as it may.
	ErrTooMany = errors.New("too many watches")
)

// shutdownGrace is how long clients have to take the end of their watches when the
// node shuts down. On a busy machine the node needs some of it itself.
const shutdownGrace = 3 * time.Second

// Feed is what watches need of a node.
type Feed interface {
	// News is closed when the state changes next.
	News() <-chan struct{}
	// Revision is that of the newest change.
	Revision() uint64
	Events(r fsm.Range, after fsm.Position, limit int) ([]fsm.Event, fsm.Position, error)
}

// Hub has the watches of a node. One goroutine looks through all changes for them,
// so that a watch in whose range there are none costs the writes nothing, and another
// gives those their turn that have some to deliver. Each then reads them by itself, at
// its own pace, from the state's own log.
type Hub struct {
	feed Feed
	most int // at a time

	mu     sync.Mutex
	count  int
	all    map[*Watch]struct{}
	topics topics
	scan   scan
	seen   uint64 // revision up to which the changes were looked through
	turns  *turns
	left   chan struct{} // closed when the last watch has ended
	closed bool
	ended  chan struct{} // closed with closed

	conns  map[*Watch]io.Closer
	chunks []*Chunks
}

// NewHub returns a hub for so many watches at a time. Close it, or it keeps nothing but
// memory while nobody watches.
func NewHub(f Feed, most int) *Hub {
	return &Hub{feed: f, most: most, topics: newTopics(), all: map[*Watch]struct{}{}, conns: map[*Watch]io.Closer{}, ended: make(chan struct{})}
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

// Close ends all watches and waits until each client was told, or was given the time.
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
			h.cutAtShutdown() // what is left now are watches without a connection of their own
		}
	}
}

// cutAtShutdown closes the connections that watches have for themselves.
func (h *Hub) cutAtShutdown() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, conn := range h.conns {
		_ = conn.Close() // whoever writes to it finds out
	}
}

// Count is how many watches there are.
func (h *Hub) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.count
}

// Behind is how many revisions the watch has yet to look through that is farthest behind: its
// client reads slowly, or it waits for its turn.
func (h *Hub) Behind() uint64 {
	newest, most := h.feed.Revision(), uint64(0)
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.all {
		at := w.reached.Load()
		if l := w.waits; l != nil {
			if !l.over {
				continue // nothing has changed that it has not delivered
			}
			at = max(at, l.until)
		}
		most = max(most, newest-min(at, newest))
	}
	return most
}

// Ended is closed when the hub ends its watches. Those who use [Watch.Follow] need not look.
func (h *Hub) Ended() <-chan struct{} { return h.ended }

// Join begins a watch of the changes after a position; nil means from now on. Whoever
// joins has to leave.
func (h *Hub) Join(keys fsm.Range, after *fsm.Position) (*Watch, error) {
	return h.NewGroup().Join(keys, after)
}

// begin looks through the changes until the last watch has left.
func (h *Hub) begin(newest uint64) {
	h.scan, h.seen = beginScan(h.feed, newest)
	h.turns, h.left = newTurns(), make(chan struct{})
	go h.look(h.left)
	go h.deliver(h.turns, h.left)
}

// Leave ends a watch that nobody follows any more.
func (w *Watch) Leave() {
	h := w.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.topics.leave(w.keys)
	w.stop()
	delete(h.conns, w)
	delete(h.all, w)
	if h.count--; h.count == 0 {
		h.scan.End()
		h.turns.clear()
		close(h.left)
		for _, c := range h.chunks {
			c.clear()
		}
	}
}

// Own notes a connection that serves nothing but this watch. [Hub.Close] cuts it if its
// client does not take the end of the watch in time.
func (w *Watch) Own(conn io.Closer) {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.hub.conns[w] = conn
}

// scan tells which keys change, as [fsm.Scan] does.
type scan interface {
	Changes() (changed iter.Seq[fsm.Changed], revision uint64)
	Fading(revision uint64) bool
	End()
}

var _ scan = (*fsm.Scan)(nil)

// beginScan is behind a revision, or later if it cannot be.
func beginScan(f Feed, after uint64) (s scan, from uint64) {
	if f, ok := f.(interface {
		Scan(after uint64) (*fsm.Scan, uint64)
	}); ok {
		return f.Scan(after)
	}
	if _, _, err := f.Events(fsm.Range{}, fsm.Position{Revision: after}, 1); err != nil {
		after = f.Revision()
	}
	return &eventScan{f, fsm.Position{Revision: after}}, after
}

// eventScan serves a [Feed] that has no Scan. It stands still when the history is
// gone before it was looked through.
type eventScan struct {
	feed Feed
	at   fsm.Position
}

func (s *eventScan) Changes() (changed iter.Seq[fsm.Changed], revision uint64) {
	events, next, err := s.feed.Events(fsm.Range{}, s.at, 1<<30)
	if err == nil {
		s.at = next
	}
	return func(yield func(fsm.Changed) bool) {
		for _, e := range events {
			if !yield(fsm.Changed{Key: e.Key, Revision: e.ModRevision}) {
				return
			}
		}
	}, s.at.Revision
}

func (s *eventScan) Fading(uint64) bool { return false }
func (s *eventScan) End()               {}

// look ends the lulls of those ranges in which something changes, until the last
// watch has left.
func (h *Hub) look(left <-chan struct{}) {
	for {
		news := h.feed.News()
		h.lookOnce(left)
		select {
		case <-news:
		case <-left:
			return
		}
	}
}

func (h *Hub) lookOnce(left <-chan struct{}) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-left: // others may have come since, and have their own
		return
	default:
	}
	h.lookAtAll()
}

// lookAtAll is called with the lock held, while somebody watches.
func (h *Hub) lookAtAll() {
	newest := h.feed.Revision()
	if h.lookThrough(); h.seen >= newest {
		return
	}
	// Another state has taken the place of the one that was looked through: the
	// leader has sent a snapshot.
	h.scan.End()
	scan, from := beginScan(h.feed, h.seen)
	if from != h.seen {
		for _, t := range h.topics.all {
			h.endLull(t, h.seen+1) // for all that is known
		}
	}
	h.scan, h.seen = scan, from
	h.lookThrough()
}

func (h *Hub) lookThrough() {
	changed, revision := h.scan.Changes()
	for c := range changed {
		if c.Deletion == nil {
			h.topics.with(c.Key, func(t *topic) { h.endLull(t, c.Revision) })
			continue
		}
		// The keys may be a million, and others wait.
		for r, t := range h.topics.all {
			if t.lull != nil && c.Deletion.Count(r) > 0 {
				h.endLull(t, c.Revision)
			}
		}
	}
	h.seen = revision
}

// topic is a range that is watched.
type topic struct {
	watches int
	lull    *lull // the one that goes on, if anybody has asked for it
}

// topics finds the watched ranges that a key lies in. Most are of one key or of a
// prefix, and cost a change nothing, however many there are.
type topics struct {
	all      map[fsm.Range]*topic
	keys     map[string]*topic
	prefixes map[int]map[string]*topic // by their length
	others   map[fsm.Range]*topic
}

func newTopics() topics {
	return topics{
		all: map[fsm.Range]*topic{}, keys: map[string]*topic{},
		prefixes: map[int]map[string]*topic{}, others: map[fsm.Range]*topic{},
	}
}

// join returns the topic of a range that is watched once more.
func (ts *topics) join(r fsm.Range) *topic {
	t := ts.all[r]
	if t == nil {
		t = &topic{}
		ts.all[r] = t
		switch r {
		case fsm.Single(r.From):
			ts.keys[r.From] = t
		case fsm.Prefix(r.From):
			same := ts.prefixes[len(r.From)]
			if same == nil {
				same = map[string]*topic{}
				ts.prefixes[len(r.From)] = same
			}
			same[r.From] = t
		default:
			ts.others[r] = t
		}
	}
	t.watches++
	return t
}

func (ts *topics) leave(r fsm.Range) {
	t := ts.all[r]
	if t.watches--; t.watches > 0 {
		return
	}
	delete(ts.all, r)
	switch r {
	case fsm.Single(r.From):
		delete(ts.keys, r.From)
	case fsm.Prefix(r.From):
		same := ts.prefixes[len(r.From)]
		if delete(same, r.From); len(same) == 0 {
			delete(ts.prefixes, len(r.From))
		}
	default:
		delete(ts.others, r)
	}
}

// with calls f for each topic that has key.
func (ts *topics) with(key string, f func(*topic)) {
	if t := ts.keys[key]; t != nil {
		f(t)
	}
	for n, same := range ts.prefixes {
		if n <= len(key) && same[key[:n]] != nil {
			f(same[key[:n]])
		}
	}
	for r, t := range ts.others {
		if r.Contains(key) {
			f(t)
		}
	}
}
