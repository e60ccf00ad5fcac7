package watch

import (
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

// Group is a set of watches that one goroutine serves, such as all those on one connection. They
// share a turn, and [Group.CatchUp] returns a revision that all of them have reached.
//
// The goroutine reads the changes of each watch while [Watch.Behind] is true, and then calls
// [Watch.Await]. For a single watch, [Watch.Follow] is simpler.
type Group struct {
	hub   *Hub
	owner *Owner        // nil if it has none
	turn  chan struct{} // signaled when there may be something to read
	extra int64         // see Charge

	// Guarded by the lock of the hub.
	watches   int
	paced     bool      // see Pace
	due       []*Watch  // watches whose wait is over; some may have left
	woken     int       // how many of them have something to read
	since     uint64    // revision after which they must read
	queued    bool      // for its turn
	reading   int       // watches that were due and have not delivered yet
	batch     *batch    // the batch of its current turn, until all those watches have delivered
	delivered time.Time // when it last delivered
}

// NewGroup returns a group without watches.
func (h *Hub) NewGroup() *Group { return &Group{hub: h, turn: make(chan struct{}, 1)} }

// NewGroupFor returns a group whose watches count against a client's share of the hub: see
// [ErrOverShare].
func (h *Hub) NewGroupFor(o Owner) *Group {
	g := h.NewGroup()
	g.owner = &o
	return g
}

// Charge adds to the estimated memory of each watch, for an API that holds more than others. Call it
// before the first watch joins.
func (g *Group) Charge(bytes int64) { g.extra += bytes }

// Pace makes deliveries to many watches of the group pause for writes, as if each were a group.
func (g *Group) Pace() {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	g.paced = true
}

// Turn returns a channel that is signaled when watches may have something to read: see [Group.Due].
func (g *Group) Turn() <-chan struct{} { return g.turn }

// Due returns the watches that waited and have something to read.
func (g *Group) Due() []*Watch {
	g.hub.mu.Lock()
	defer g.hub.mu.Unlock()
	return g.take()
}

// CatchUp is like Due, but first scans all changes and does not wait for the group's turn. The
// other waiting watches have nothing to read up to the returned revision.
func (g *Group) CatchUp() (due []*Watch, revision uint64) {
	h := g.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.count == 0 {
		return nil, h.feed.Revision()
	}
	h.scanAll()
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

// add marks w as having changes to read after revision since.
func (g *Group) add(since uint64, w *Watch) {
	g.due = append(g.due, w)
	if g.woken++; g.woken == 1 || since < g.since {
		g.since = since
	}
	g.queue()
}

// queue queues the group for a turn, unless it is queued or has one already.
func (g *Group) queue() {
	if g.batch == nil && !g.queued {
		g.queued = true
		g.hub.turns.add(g)
	}
}

// endTurn is called when the group has delivered, or has nothing to deliver.
func (g *Group) endTurn() {
	if g.batch != nil {
		if g.batch.inFlight--; g.batch.inFlight == 0 {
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
	if h.closed {
		return nil, ErrClosed
	}
	if err := h.budget.take(g.owner, g.costOf(keys)); err != nil {
		return nil, err
	}
	g.watches++
	newest := h.feed.Revision()
	if h.count++; h.count == 1 {
		h.begin(newest)
	}
	var t *topic
	h.topics, t = h.topics.join(keys)
	w := &Watch{hub: h, group: g, topic: t, keys: keys, at: fsm.Position{Revision: newest}, next: t.current(h.seen), limit: chunkEvents}
	if after != nil {
		w.at = *after
	}
	w.reached.Store(w.at.Revision)
	h.activate(w)
	return w, nil
}

const (
	// maxConcurrentTurns bounds how many watches deliver at the same time, so that the node's other
	// work waits for at most this many deliveries.
	maxConcurrentTurns = 16

	// turnTimeout is how long other watches wait for a client that is slow to read.
	turnTimeout = 5 * time.Millisecond

	// While there are writes, delivery pauses after running for maxWork. The pause is restFactor
	// times as long as the work, or shorter if a round would exceed maxRound, but never shorter
	// than the work. Writes during the pause reach a watch in one batch.
	maxWork    = 2 * time.Millisecond
	restFactor = 16
	maxRound   = time.Second

	// A watch that has had no turn for priorityAfter goes first.
	priorityAfter = time.Second
)

// turns queues the groups that have something to deliver, which are served a few at a time. All
// fields except news are guarded by the hub's lock.
type turns struct {
	first, due []*Group      // first has those that were quiet for a while
	news       chan struct{} // signaled when groups may have been added

	// A round ends when every group that was queued at its start has had its turn.
	size, open int
	seen       uint64 // revision at which it began
}

// batch is a set of groups that have their turn together.
type batch struct {
	inFlight int
	done     chan struct{}
	since    uint64        // the lowest since of its groups
	share    time.Duration // of maxRound; 0 while nothing is written
}

func newTurns() *turns { return &turns{news: make(chan struct{}, 1)} }

func (ts *turns) add(g *Group) {
	if time.Since(g.delivered) > priorityAfter {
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
	(*from)[0] = nil // so that the slice does not retain it
	*from = (*from)[1:]
	g.queued = false
	return g
}

// clear empties the queue.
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
		case <-time.After(turnTimeout):
		case <-left:
			return
		}
		worked, share = worked+time.Since(began), share+b.share
		if worked < maxWork {
			continue
		}
		if b.share > 0 && !h.nearCompaction(b.since) {
			select {
			case <-time.After(max(worked, min(restFactor*worked, share))):
			case <-left:
				return
			}
		}
		worked, share = 0, 0
	}
}

// nextBatch gives the next groups their turn. It returns nil if none is due.
func (h *Hub) nextBatch(ts *turns) *batch {
	h.mu.Lock()
	defer h.mu.Unlock()
	if ts.open <= 0 {
		ts.open = len(ts.first) + len(ts.due)
		ts.size, ts.seen = ts.open, h.seen
	}
	b, writing := &batch{done: make(chan struct{})}, h.seen != ts.seen
	for b.inFlight < maxConcurrentTurns {
		g := ts.take()
		if g == nil {
			break
		}
		ts.open--
		if g.woken == 0 {
			continue
		}
		if b.inFlight++; b.inFlight == 1 || g.since < b.since {
			b.since = g.since
		}
		// Its watches take one turn, so look for writes while they waited for that.
		writing = writing || g.paced && g.woken > maxConcurrentTurns && h.seen > g.since+1
		g.batch = b
		select {
		case g.turn <- struct{}{}:
		default: // an earlier signal is pending: the group read without waiting for it
		}
	}
	if b.inFlight == 0 {
		ts.open = 0
		return nil
	}
	if writing {
		b.share = maxRound * time.Duration(b.inFlight) / time.Duration(max(ts.size, b.inFlight))
	}
	return b
}

// nearCompaction reports whether the changes after a revision must be read soon, before they are
// compacted.
func (h *Hub) nearCompaction(since uint64) bool {
	h.mu.Lock()
	scan := h.scan
	h.mu.Unlock()
	return scan.NearCompaction(since)
}

// Yield ends the turn of a watch that is still behind, so that the others of its group need not wait
// for it. It may go on reading.
func (w *Watch) Yield() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.endTurn()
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

// stop ends both the wait and the turn of w.
func (w *Watch) stop() {
	w.stopWaiting()
	if w.endTurn(); w.group.reading+w.group.woken == 0 {
		w.group.endTurn()
	}
}
