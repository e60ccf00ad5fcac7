package fsm

import (
	"iter"
	"slices"
)

// Position is a place in the order of all changes: behind the N-th of a
// revision, counted from 1, or, if N is 0, behind all of them.
type Position struct {
	Revision uint64
	N        int
}

// Event is a key's change.
type Event struct {
	// KeyValue is what was written. Of a deleted key, it has only the key and, as
	// the mod revision, the deletion's.
	KeyValue
	Deleted bool
	// Position is where to go on after this event. Behind a revision's last event
	// in the range that was asked for, its N is 0.
	Position Position

	old record
}

// Previous is the version that was replaced or deleted, if there was one.
func (e *Event) Previous() (was KeyValue, existed bool) {
	if e.old == "" || !e.old.live() {
		return KeyValue{}, false
	}
	return e.old.keyValue(), true
}

// before is the position in front of the change that p is behind.
func (p Position) before() Position {
	if p.N == 1 {
		return Position{Revision: p.Revision - 1}
	}
	return Position{Revision: p.Revision, N: p.N - 1}
}

// Events returns up to limit changes of a range after a position, in their order
// and without a gap, and the position to go on from: in front of the next change
// in the range, or the newest revision when there is none. It holds the lock for a moment only, so
// that many can follow the writes, each at its own pace. The error is
// [ErrFutureRevision], or a *[CompactedError] if some changes after the position
// are gone, unless the range is a single key that still is as it was there.
func (s *State) Events(r Range, after Position, limit int) (events []Event, next Position, err error) {
	if limit <= 0 {
		limit = defaultLimit
	}
	log, skip, revision, err := s.changesAfter(r, after)
	if err != nil {
		return nil, Position{}, err
	}
	f := eventReader{Range: r, limit: limit, at: after}
	for i := log.first; i < log.next; i, skip = i+1, 0 {
		c := log.change(i)
		f.reach(c.revision)
		if c.rec != "" {
			if !f.add(c) {
				return f.events, f.at.before(), nil
			}
			continue
		}
		switch all, known := s.addBulk(&f, log.bulk(i), skip); {
		case !known && f.events == nil:
			return s.Events(r, after, limit) // it was dropped meanwhile, and so was the position
		case !known:
			f.at.N++
			return f.events, f.at.before(), nil
		case !all:
			return f.events, f.at.before(), nil
		}
	}
	f.reach(0)
	return f.events, Position{Revision: revision}, nil
}

// eventReader is the events that were found so far, and the position behind the change that
// was looked at last.
type eventReader struct {
	Range
	limit  int
	events []Event
	at     Position
}

// reach is told of the revision of the next change.
func (f *eventReader) reach(revision uint64) {
	if f.at.Revision == revision {
		return
	}
	f.at = Position{Revision: revision}
	if last := len(f.events) - 1; last >= 0 {
		f.events[last].Position.N = 0
	}
}

// add looks at a change. It is false if there is no room for it: then at is behind it
// all the same.
func (f *eventReader) add(c *change) bool {
	f.at.N++
	if !f.Contains(c.rec.key()) {
		return true
	}
	if len(f.events) == f.limit {
		return false
	}
	f.events = append(f.events, Event{KeyValue: c.rec.keyValue(), Deleted: c.deleted, Position: f.at, old: c.old})
	return true
}

// addBulk looks at the deletions of b, of which some at the front may have been skipped. All is
// false as with add, and known is false if the history has lost b since it was looked at.
func (s *State) addBulk(f *eventReader, b *bulk, skip int) (all, known bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if b.number < s.history.first {
		return false, false
	}
	before := f.at.N - skip
	first, end := max(skip, b.trees.below(f.From)), b.keys
	if f.To != "" {
		end = b.trees.below(f.To)
	}
	if free := f.limit - len(f.events); first < end && free > 0 {
		found, _ := b.trees.take(b.trees.nth(first), min(free, end-first))
		for _, at := range found {
			first++
			f.at.N = before + first
			rec := newTombstone(s.space.entries.key(at), b.revision)
			// The entry stays as the deletion found it, which may be written at the same revision.
			f.events = append(f.events, Event{KeyValue: rec.keyValue(), Deleted: true, Position: f.at, old: s.space.entry(at).rec})
		}
	}
	if first < end {
		f.at.N = before + first + 1
		return false, true
	}
	f.at.N = before + b.keys
	return true, true
}

// changesAfter is the log from a position on, and the newest revision in it. If its
// first change is a bulk, some of the deletions may be before the position.
func (s *State) changesAfter(r Range, p Position) (log history, skip int, revision uint64, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	h := &s.history
	switch {
	case p.Revision > s.revision:
		return log, 0, 0, ErrFutureRevision
	case p.Revision < h.oldest || p.Revision == h.oldest && p.N > 0:
		if !s.unchanged(r, p) {
			return log, 0, 0, &CompactedError{Oldest: h.oldest}
		}
		p = Position{Revision: h.oldest}
	}
	n := h.after(p.Revision)
	if p.N > 0 {
		n, skip = h.within(p, n)
	}
	return h.from(n), skip, s.revision, nil
}

// within finds the change behind a position within a revision, which ends before the
// change end. If that is a bulk, skip is how many of its deletions are before.
func (h *history) within(p Position, end uint64) (n uint64, skip int) {
	n = h.after(p.Revision - 1)
	left := uint64(p.N)
	for _, b := range h.bulksAfter(p.Revision - 1) {
		if b.number >= end || left <= b.number-n {
			break
		}
		left -= b.number - n
		if left < uint64(b.keys) {
			return b.number, int(left)
		}
		left -= uint64(b.keys)
		n = b.number + 1
	}
	return min(n+left, end), 0
}

// unchanged says that r is a single key which exists, and was written before p.
func (s *State) unchanged(r Range, p Position) bool {
	if r != Single(r.From) {
		return false
	}
	at, known := s.find(bytesOf(r.From))
	if !known {
		return false
	}
	rec := s.space.entry(at).rec
	return rec.live() && (rec.mod() < p.Revision || rec.mod() == p.Revision && p.N == 0)
}

// Scan tells which keys change, from a revision on and without a gap: what it has
// not told yet is kept for it, however short the history is. It is for one
// goroutine, which must not fall far behind, and ends it.
type Scan struct {
	state     *State
	next      uint64 // number of the first change that was not told
	lastBatch uint64 // of the first that was told last, whose bulks may still be looked at
	missed    []*[blockChanges]change
}

// Changed is a key that has changed, or the deletion of many keys.
type Changed struct {
	Key      string
	Revision uint64
	Deletion *Deletion // of many keys; nil if it is one key
}

// Deletion is that of many keys at one revision. It can be looked at until the next call of
// its scan.
type Deletion struct {
	state *State
	bulk  *bulk
}

// Count is how many keys of a range were deleted.
func (d *Deletion) Count(r Range) int {
	d.state.mu.RLock()
	defer d.state.mu.RUnlock()
	return d.bulk.trees.count(r)
}

// each calls yield with the keys, in their order, until it returns false.
func (d *Deletion) each(yield func(string, uint64) bool) bool {
	var keys []string
	for from, more := "", true; more; more = from != "" {
		d.state.mu.RLock()
		slots, next := d.bulk.trees.take(from, scanChunk)
		keys, from = keys[:0], next
		for _, at := range slots {
			keys = append(keys, d.state.space.entries.key(at))
		}
		d.state.mu.RUnlock()
		for _, key := range keys {
			if !yield(key, d.bulk.revision) {
				return false
			}
		}
	}
	return true
}

// Scan begins behind a revision, which it returns, or where the history does if
// that is later: what changed in between is not told.
func (s *State) Scan(after uint64) (c *Scan, from uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.history
	from = min(max(after, h.oldest), s.revision)
	c = &Scan{state: s, next: h.after(from)}
	c.lastBatch = c.next
	h.scans = append(h.scans, c)
	return c, from
}

// keep is told of a block that the history drops, and of the change behind it.
func (c *Scan) keep(behind uint64, block *[blockChanges]change) {
	if c.next < behind {
		c.missed = append(c.missed, block)
	}
}

// Next returns what has changed since the last call, as keys and the revisions of
// their changes, and the newest revision.
func (c *Scan) Next() (changed iter.Seq2[string, uint64], revision uint64) {
	all, revision := c.Changes()
	return func(yield func(string, uint64) bool) {
		for one := range all {
			if one.Deletion == nil && !yield(one.Key, one.Revision) || one.Deletion != nil && !one.Deletion.each(yield) {
				return
			}
		}
	}, revision
}

// Changes is Next that tells of a deletion of many keys as one change.
func (c *Scan) Changes() (changed iter.Seq[Changed], revision uint64) {
	c.state.mu.RLock() // the state writes to c under the lock for writers alone
	defer c.state.mu.RUnlock()
	h := &c.state.history
	first, end := c.next, h.next
	blocks := c.missed
	if from := max(first, h.first); from < end {
		blocks = append(blocks, h.blocks[from/blockChanges-h.first/blockChanges:]...)
	}
	var bulks []*bulk
	for _, b := range slices.Concat(c.state.dropped, h.bulks) {
		if b.number >= first {
			bulks = append(bulks, b)
		}
	}
	c.next, c.lastBatch, c.missed = end, first, nil
	return func(yield func(Changed) bool) {
		bulks := bulks
		for n := first; n < end; n++ {
			change := &blocks[n/blockChanges-first/blockChanges][n%blockChanges]
			one := Changed{Revision: change.revision}
			if change.rec != "" {
				one.Key = change.rec.key()
			} else {
				one.Deletion, bulks = &Deletion{c.state, bulks[0]}, bulks[1:]
			}
			if !yield(one) {
				return
			}
		}
	}, c.state.revision
}

// Fading says that half of the history, or more, has gone by since a revision:
// whoever still has to read what came after it should do so soon.
func (c *Scan) Fading(revision uint64) bool {
	c.state.mu.RLock()
	defer c.state.mu.RUnlock()
	h, keep := &c.state.history, &c.state.cluster.limits
	if revision < h.oldest || c.state.revision-revision >= keep.historyRevisions/2 {
		return true
	}
	n := h.after(revision)
	if n == h.next {
		return false
	}
	before := h.heldBefore
	if n > h.floor {
		before = h.change(n - 1).held
	}
	return h.change(h.next-1).held-before >= keep.historyBytes/2
}

// End has the state keep nothing for c any more.
func (c *Scan) End() {
	c.state.mu.Lock()
	defer c.state.mu.Unlock()
	h := &c.state.history
	h.scans = slices.DeleteFunc(h.scans, func(other *Scan) bool { return other == c })
}
