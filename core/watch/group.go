package watch

import (
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

// Group is watches that one goroutine follows, such as all on one connection. They have their
// turn together, and [Group.CatchUp] tells a revision that all of them have reached.
//
// Its goroutine reads the changes of each watch while that is [Watch.Behind], and has it
// [Watch.Await] the next ones. A watch on its own is easier to follow with [Watch.Follow].
type Group struct {
	hub  *Hub
	turn chan struct{} // has an element when there may be something to read

	// Guarded by the lock of the hub.
	due       []*Watch  // those whose wait is over, and maybe some that have left
	woken     int       // how many of them have something to read
	since     uint64    // revision behind which they have to read
	queued    bool      // for its turn
	reading   int       // watches that were due and have not delivered yet
	batch     *batch    // with which it has its turn, until all of them have
	delivered time.Time // when it last did
}

// NewGroup returns a group without watches.
func (h *Hub) NewGroup() *Group { return &Group{hub: h, turn: make(chan struct{}, 1)} }

// Turn receives something when some watches may have something to read: see [Group.Due].
func (g *Group) Turn() <-chan struct{} { return g.turn }

// Due returns the watches that waited and have something to read.
func (g *Group) Due() []*Watch {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	return g.take()
}

// CatchUp is Due without waiting for the turn, once all changes up to a revision were looked
// at. The other watches that wait have nothing to read up to there.
func (g *Group) CatchUp() (due []*Watch, revision uint64) {
	h := g.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		return nil, h.feed.Revision()
	}
	h.lookAtAll()
	return g.take(), h.seen
}

func (g *Group) take() (due []*Watch) {
	for _, w := range g.due {
		if w.waits != nil && w.waits.over {
			w.wake()
			due = append(due, w)
		}
	}
	g.due = nil
	if g.reading += len(due); g.reading == 0 {
		g.endTurn()
	}
	return due
}

// add is told of a watch that has to read what came after a revision.
func (g *Group) add(since uint64, w *Watch) {
	g.due = append(g.due, w)
	if g.woken++; g.woken == 1 || since < g.since {
		g.since = since
	}
	g.queue()
}

// queue has the group given its turn, unless it has it.
func (g *Group) queue() {
	if g.batch == nil && !g.queued {
		g.queued = true
		g.hub.turns.add(g)
	}
}

// endTurn is called when the group has delivered, or has nothing to.
func (g *Group) endTurn() {
	if g.batch != nil {
		if g.batch.underWay--; g.batch.underWay == 0 {
			close(g.batch.done)
		}
		g.batch, g.delivered = nil, time.Now()
	}
	if g.woken > 0 {
		g.queue()
	}
}

// Join begins a watch as [Hub.Join] does.
func (g *Group) Join(keys fsm.Range, after *fsm.Position) (*Watch, error) {
	h := g.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.closed:
		return nil, ErrClosed
	case h.count >= h.most:
		return nil, ErrTooMany
	}
	newest := h.feed.Revision()
	if h.count++; h.count == 1 {
		h.begin(newest)
	}
	t := h.topics.join(keys)
	w := &Watch{hub: h, group: g, topic: t, keys: keys, at: fsm.Position{Revision: newest}, next: t.current(h.seen)}
	if after != nil {
		w.at = *after
	}
	w.reached.Store(w.at.Revision)
	h.all[w] = struct{}{}
	return w, nil
}

const (
	// turnsAtOnce bounds how many watches deliver at the same time. Whatever else the
	// node has to do waits for so many deliveries at most, and not for all.
	turnsAtOnce = 16

	// turnPatience is how long the others wait for a client that is slow to read.
	turnPatience = 5 * time.Millisecond

	// workAtMost is how long watches deliver before the node has a multiple of that to
	// itself, while there are writes: restFactor times, or less where a round would take
	// longer than longestRound, but never less than the same. What is written meanwhile
	// reaches a watch in one piece.
	workAtMost   = 2 * time.Millisecond
	restFactor   = 16
	longestRound = time.Second

	// A watch that had no turn for longAgo comes before the others.
	longAgo = time.Second
)

// turns are the groups of watches that have something to deliver, and get their turn a few at
// a time. All fields but news are guarded by the hub's lock.
type turns struct {
	first, due []*Group      // first has those that were quiet for a while
	news       chan struct{} // has an element when there may be new ones

	// A round ends when all that were there when it began have had their turn.
	size, open int
	seen       uint64 // revision at which it began
}

// batch are groups that have their turn together.
type batch struct {
	underWay int
	done     chan struct{}
	since    uint64        // the least of theirs
	share    time.Duration // of longestRound; 0 while nothing is written
}

func newTurns() *turns { return &turns{news: make(chan struct{}, 1)} }

func (ts *turns) add(g *Group) {
	if time.Since(g.delivered) > longAgo {
		ts.first = append(ts.first, g)
	} else {
		ts.due = append(ts.due, g)
	}
	select {
	case ts.news <- struct{}{}:
	default:
	}
}

// take removes the next turn, if there is one.
func (ts *turns) take() *Group {
	from := &ts.first
	if len(*from) == 0 {
		from = &ts.due
	}
	if len(*from) == 0 {
		*from = nil
		return nil
	}
	g := (*from)[0]
	(*from)[0] = nil // which the slice would keep
	*from = (*from)[1:]
	g.queued = false
	return g
}

// clear forgets them all.
func (ts *turns) clear() {
	for ts.take() != nil {
	}
}

// deliver gives watches their turn until the last one has left.
func (h *Hub) deliver(ts *turns, left <-chan struct{}) {
	var worked, share time.Duration // since the last rest
	for {
		b := h.nextBatch(ts)
		if b == nil {
			select {
			case <-ts.news:
				continue
			case <-left:
				return
			}
		}
		began := time.Now()
		select {
		case <-b.done:
		case <-time.After(turnPatience):
		case <-left:
			return
		}
		worked, share = worked+time.Since(began), share+b.share
		if worked < workAtMost {
			continue
		}
		if b.share > 0 && !h.fading(b.since) {
			select {
			case <-time.After(max(worked, min(restFactor*worked, share))):
			case <-left:
				return
			}
		}
		worked, share = 0, 0
	}
}

// nextBatch gives some watches their turn. It is nil when none is due.
func (h *Hub) nextBatch(ts *turns) *batch {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ts.open <= 0 {
		ts.open = len(ts.first) + len(ts.due)
		ts.size, ts.seen = ts.open, h.seen
	}
	b := &batch{done: make(chan struct{})}
	for b.underWay < turnsAtOnce {
		g := ts.take()
		if g == nil {
			break
		}
		ts.open--
		if g.woken == 0 {
			continue
		}
		if b.underWay++; b.underWay == 1 || g.since < b.since {
			b.since = g.since
		}
		g.batch = b
		select {
		case g.turn <- struct{}{}:
		default: // it was told before, and has read without
		}
	}
	if b.underWay == 0 {
		ts.open = 0
		return nil
	}
	if h.seen != ts.seen {
		b.share = longestRound * time.Duration(b.underWay) / time.Duration(max(ts.size, b.underWay))
	}
	return b
}

// fading says that what changed since a revision has to be read soon.
func (h *Hub) fading(since uint64) bool {
	h.mu.Lock()
	scan := h.scan
	h.mu.Unlock()
	return scan.Fading(since)
}

// endTurn is called with the lock held when w has delivered, or has left.
func (w *Watch) endTurn() {
	if !w.reads {
		return
	}
	w.reads = false
	if w.group.reading--; w.group.reading == 0 {
		w.group.endTurn()
	}
}

// stop has w neither wait nor deliver any more.
func (w *Watch) stop() {
	w.leaveLull()
	if w.endTurn(); w.group.reading+w.group.woken == 0 {
		w.group.endTurn()
	}
}
