package watch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

// Watch is one client's position in the changes of a range. It is not safe for concurrent use.
type Watch struct {
	hub   *Hub
	group *Group
	topic *topic
	keys  fsm.Range
	at    fsm.Position // everything before it was delivered
	next  *quietPeriod // taken before the changes are read, and waited for afterwards
	limit int          // how many changes to read at once

	reached atomic.Uint64 // the revision of at, for other goroutines

	// Guarded by the lock of the hub.
	waits *quietPeriod // the period whose end it is waiting for
	place int          // its index in Hub.active plus one; 0 if it is not there
	reads bool         // it is reading during its group's turn
}

// Delivery sends changes to a client. Both methods report whether to continue.
type Delivery interface {
	// Changes delivers zero or more of the changes after a position, and returns the new position.
	Changes(after fsm.Position) (at fsm.Position, more bool, err error)
	// Quiet is called when nothing has changed for a while, up to revision.
	Quiet(revision uint64) (more bool, err error)
}

// At returns the position of the watch. Everything before it was delivered.
func (w *Watch) At() fsm.Position { return w.at }

// NearCompaction reports whether w is behind by at least half of what the history can hold, while a new
// watch could still start after the given revision.
func (w *Watch) NearCompaction(resume uint64) bool {
	needs := w.at.Revision
	if !w.Behind() {
		needs = max(needs, w.hub.quietUntil(w.next))
	}
	return w.hub.nearCompaction(needs) && !discarded(w.hub.feed, resume+1)
}

// SkipTo moves the watch to a later position, for a client that received the earlier changes without
// [Watch.Follow].
func (w *Watch) SkipTo(at fsm.Position) { w.reach(at) }

func (w *Watch) reach(at fsm.Position) {
	w.at = at
	w.reached.Store(at.Revision)
}

// Read calls take for each change after a position, in order, until take has enough or there are no
// more for now. It returns the position to continue from.
func (w *Watch) Read(after fsm.Position, take func(e fsm.Event) (enough bool)) (next fsm.Position, err error) {
	events, next, err := w.hub.feed.Events(w.keys, after, w.limit)
	for i, e := range events {
		if take(e) && i < len(events)-1 {
			return positionBefore(events, i+1), err
		}
	}
	return next, err
}

// positionBefore returns the last position before events[i], for i > 0. The position right after
// the previous event might be compacted sooner.
func positionBefore(events []fsm.Event, i int) fsm.Position {
	if next := events[i].ModRevision; next != events[i-1].ModRevision {
		return fsm.Position{Revision: next - 1}
	}
	return events[i-1].Position
}

// Follow delivers changes in order, without gaps or duplicates, until d stops, ctx ends or the hub
// closes. It calls d.Quiet whenever there was nothing to deliver for the duration patience. It returns
// [fsm.ErrFutureRevision] if the state was replaced by an older one.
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
		if more, err := w.awaitTurn(ctx, d, idle, patience); err != nil || !more {
			return err
		}
	}
}

// Advance records that everything up to a position was delivered. It returns
// [fsm.ErrFutureRevision] if the watch made no progress although changes were due, which means that
// the state was rolled back.
func (w *Watch) Advance(at fsm.Position) error {
	if at == w.at && at.Revision < w.next.since {
		return fsm.ErrFutureRevision
	}
	w.reach(at)
	return nil
}

// awaitTurn returns when w has changes to deliver and it is its turn, or when it must end.
func (w *Watch) awaitTurn(ctx context.Context, d Delivery, idle *time.Timer, idleAfter time.Duration) (more bool, err error) {
	for {
		select {
		case <-w.group.turn:
			if len(w.group.Due()) > 0 {
				return true, nil
			}
		case <-idle.C:
			if more, err := d.Quiet(w.SkipQuiet()); err != nil || !more {
				return false, err
			}
			idle.Reset(idleAfter)
		case <-ctx.Done():
			return false, ctx.Err()
		case <-w.hub.ended:
			return false, ErrClosed
		}
	}
}

// SkipQuiet moves a waiting watch past the revisions in which its range has not changed, and returns
// the last of them.
func (w *Watch) SkipQuiet() (revision uint64) {
	w.reach(fsm.Position{Revision: max(w.at.Revision, w.hub.quietUntil(w.next))})
	return w.at.Revision
}

// Restart moves w to the current revision, skipping any undelivered changes.
func (w *Watch) Restart() {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	w.stop()
	w.reach(fsm.Position{Revision: w.hub.feed.Revision()})
	w.next = w.topic.current(w.hub.seen)
}

// quietPeriod is a run of revisions in which nothing changes in a range. A watch that has read all
// earlier changes waits for it to end. All fields are guarded by the hub's lock.
type quietPeriod struct {
	since   uint64 // revision at which it began
	until   uint64 // once it is over: the revision before the change that ended it
	over    bool
	next    *quietPeriod // the period that its waiters wait for next
	awaited int          // number of waiters that have not been woken yet
	waiting map[*Watch]struct{}
}

// current returns the ongoing quiet period of t. A watch that gets it before reading the changes
// misses none.
func (t *topic) current(seen uint64) *quietPeriod {
	if t.quiet == nil {
		t.quiet = &quietPeriod{since: seen, waiting: map[*Watch]struct{}{}}
	}
	return t.quiet
}

// Behind reports whether there may be something to read after [Watch.At]. If not, call
// [Watch.Await].
func (w *Watch) Behind() bool { return w.at.N > 0 || w.at.Revision < w.next.since }

// Await schedules a turn for w when something changes in its range. If that has already happened,
// as it can for a slow client, the watch resumes from the revision just before the change, so it
// does not need the history in between.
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
	if w.place > 0 {
		w.hub.deactivate(w)
	}
}

// wake makes w read the change that ended its quiet period, and then wait for the current one to
// end. All waiters of one period get the same next period, so that they read the same changes and
// share their chunks.
func (w *Watch) wake() {
	l := w.waits
	if l.next == nil {
		l.next = w.topic.current(w.hub.seen)
	}
	w.next, w.reads = l.next, true
	w.reach(fsm.Position{Revision: max(w.at.Revision, l.until)})
	w.stopWaiting()
}

// stopWaiting removes w from its quiet period. The last waiter unlinks the later periods, which the
// watch of a slow client would otherwise keep in memory.
func (w *Watch) stopWaiting() {
	w.hub.activate(w)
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

// endQuietPeriod is called for the first change in the range of t since its quiet period began.
func (h *Hub) endQuietPeriod(t *topic, revision uint64) {
	l := t.quiet
	if l == nil {
		return
	}
	t.quiet = nil
	l.over, l.until = true, revision-1
	for w := range l.waiting {
		h.activate(w)
		w.group.add(l.until, w)
	}
	l.waiting = nil
}

// quietUntil returns the revision up to which nothing has changed since l began.
func (h *Hub) quietUntil(l *quietPeriod) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.over {
		return l.until
	}
	return h.seen
}
