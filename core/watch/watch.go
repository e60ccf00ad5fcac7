package watch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

// Watch is one client's way through the changes of a range. One goroutine uses it.
type Watch struct {
	hub   *Hub
	group *Group
	topic *topic
	keys  fsm.Range
	at    fsm.Position // everything before it was delivered
	next  *lull        // from before the changes are read, and waited for afterwards

	reached atomic.Uint64 // the revision of at, for others

	// Guarded by the lock of the hub.
	waits *lull // for its end
	reads bool  // in the turn of its group
}

// Delivery is how changes reach a client. Both methods say whether to go on.
type Delivery interface {
	// Changes delivers some of those after a position, at which it then is. There
	// may be none.
	Changes(after fsm.Position) (at fsm.Position, more bool, err error)
	// Quiet is called when nothing has changed for a while, up to revision.
	Quiet(revision uint64) (more bool, err error)
}

// At is where the watch is: everything before it was delivered.
func (w *Watch) At() fsm.Position { return w.at }

// GoOn has the watch begin at a later position, where its client got what lies before
// without [Watch.Follow].
func (w *Watch) GoOn(at fsm.Position) { w.reach(at) }

func (w *Watch) reach(at fsm.Position) {
	w.at = at
	w.reached.Store(at.Revision)
}

// Read hands to take what changed after a position, in order, until take has enough or
// there is no more for now. It returns the position to go on from.
func (w *Watch) Read(after fsm.Position, take func(e fsm.Event) (enough bool)) (next fsm.Position, err error) {
	events, next, err := w.hub.feed.Events(w.keys, after, chunkEvents)
	for i, e := range events {
		if take(e) && i < len(events)-1 {
			return inFrontOf(events, i+1), err
		}
	}
	return next, err
}

// inFrontOf is the last position in front of one of several events, not the first.
// Behind the event before it, there may be a history that does not last as long.
func inFrontOf(events []fsm.Event, i int) fsm.Position {
	if next := events[i].ModRevision; next != events[i-1].ModRevision {
		return fsm.Position{Revision: next - 1}
	}
	return events[i-1].Position
}

// Follow delivers what changes, in order, without a gap and nothing twice, until
// d has enough, ctx ends or the hub does. It calls d.Quiet whenever there was
// nothing to deliver for the time of patience. The error is [fsm.ErrFutureRevision] where
// the state was replaced by an older one.
func (w *Watch) Follow(ctx context.Context, d Delivery, patience time.Duration) error {
	idle := time.NewTimer(patience)
	defer idle.Stop()
	for {
		for w.Behind() {
			at, more, err := d.Changes(w.at)
			if err != nil || !more {
				return err
			}
			if err := w.Advance(at); err != nil {
				return err
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			idle.Reset(patience)
		}
		w.Await()
		if more, err := w.rest(ctx, d, idle, patience); err != nil || !more {
			return err
		}
	}
}

// Advance notes that everything up to a position was delivered. The error is
// [fsm.ErrFutureRevision] if that is nothing, though there must be more: the state went back.
func (w *Watch) Advance(at fsm.Position) error {
	if at == w.at && at.Revision < w.next.since {
		return fsm.ErrFutureRevision
	}
	w.reach(at)
	return nil
}

// rest returns when w has its turn because something has changed, or has to end.
func (w *Watch) rest(ctx context.Context, d Delivery, idle *time.Timer, patience time.Duration) (more bool, err error) {
	for {
		select {
		case <-w.group.turn:
			if len(w.group.Due()) > 0 {
				return true, nil
			}
		case <-idle.C:
			w.reach(fsm.Position{Revision: max(w.at.Revision, w.hub.quietUntil(w.next))})
			if more, err := d.Quiet(w.at.Revision); err != nil || !more {
				return false, err
			}
			idle.Reset(patience)
		case <-ctx.Done():
			return false, ctx.Err()
		case <-w.hub.ended:
			return false, ErrClosed
		}
	}
}

// Restart begins w anew, with what changes from now on: changes are lost to it.
func (w *Watch) Restart() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.stop()
	w.reach(fsm.Position{Revision: w.hub.feed.Revision()})
	w.next = w.topic.current(w.hub.seen)
}

// lull is a time in which nothing changes in a range. Whoever has read all that
// changed before it waits for its end. All fields are guarded by the hub's lock.
type lull struct {
	since   uint64 // revision at which it began
	until   uint64 // once it is over: the revision in front of the change that ended it
	over    bool
	next    *lull // which those who waited for its end are to wait for then
	awaited int   // by how many who were not woken yet
	waiting map[*Watch]struct{}
}

// current is the lull that goes on in t. Taken before the changes are read, it
// misses none.
func (t *topic) current(seen uint64) *lull {
	if t.lull == nil {
		t.lull = &lull{since: seen, waiting: map[*Watch]struct{}{}}
	}
	return t.lull
}

// Behind says whether there may be something to read after [Watch.At]. If not, w can
// [Watch.Await] it.
func (w *Watch) Behind() bool { return w.at.N > 0 || w.at.Revision < w.next.since }

// Await has w given its turn when something changes in its range. It may have already: a slow
// client's watch then goes on from the revision in front of the change, so that the history
// in between may be gone.
func (w *Watch) Await() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.endTurn()
	l := w.next
	w.waits = l
	l.awaited++
	if l.over {
		w.group.add(l.until, w)
		return
	}
	l.waiting[w] = struct{}{}
}

// wake has w read what ended the lull, and then wait for the end of the one that goes on
// now. All who waited for the same end get the same, so that they read the same changes and
// share their text.
func (w *Watch) wake() {
	l := w.waits
	if l.next == nil {
		l.next = w.topic.current(w.hub.seen)
	}
	w.next, w.reads = l.next, true
	w.reach(fsm.Position{Revision: max(w.at.Revision, l.until)})
	w.leaveLull()
}

// leaveLull has w wait for nothing. The last one takes with it what came later, which a slow
// client's watch would else hold in memory.
func (w *Watch) leaveLull() {
	l := w.waits
	if l == nil {
		return
	}
	w.waits = nil
	if l.awaited--; l.awaited == 0 {
		l.next = nil
	}
	if delete(l.waiting, w); l.over {
		w.group.woken--
	}
}

// endLull is told of the first change in the range of t since the lull began.
func (h *Hub) endLull(t *topic, revision uint64) {
	l := t.lull
	if l == nil {
		return
	}
	t.lull = nil
	l.over, l.until = true, revision-1
	for w := range l.waiting {
		w.group.add(l.until, w)
	}
	l.waiting = nil
}

// quietUntil is the revision up to which nothing has changed since l began.
func (h *Hub) quietUntil(l *lull) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.over {
		return l.until
	}
	return h.seen
}
