package fsm

import (
	"iter"
	"slices"
)

// Position is a point in the sequence of all changes: just after the Nth change of a revision,
// counting from 1, or after all its changes if N is 0.
type Position struct {
	Revision uint64
	N        int
}

// Event is a key's change.
type Event struct {
	// KeyValue is what was written. For a deletion it holds only the key, and the deletion's
	// revision as ModRevision.
	KeyValue
	Deleted bool
	// Position is where to resume after this event. N is 0 for a revision's last event in the
	// requested range.
	Position Position

	old record
}

// Previous returns the version that was replaced or deleted, if there was one.
func (e *Event) Previous() (was KeyValue, existed bool) {
	if e.old.empty() || !e.old.live() {
		return KeyValue{}, false
	}
	return e.old.keyValue(), true
}

// before returns the position one change before p.
func (p Position) before() Position {
	if p.N == 1 {
		return Position{Revision: p.Revision - 1}
	}
	return Position{Revision: p.Revision, N: p.N - 1}
}

// Events returns up to limit changes in a range after a position, in order and without gaps. It
// also returns the position to resume from: just before the next change in the range, or the newest
// revision if there is none. It holds the lock only briefly, so many watchers can follow the
// writes, each at its own pace. The error is [ErrFutureRevision], or a *[CompactedError] if changes
// after the position have been discarded, unless the range is a single key that has not changed
// since.
func (s *State) Events(r Range, after Position, limit int) (events []Event, next Position, err error) {
	if limit <= 0 {
		limit = defaultLimit
	}
	s.mu.RLock()
	if events, after = s.history.rewriteEvents(r, after, limit); events != nil {
		s.mu.RUnlock()
		return events, after, nil
	}
	from, skip, err := s.changeAfter(r, after)
	if err != nil {
		s.mu.RUnlock()
		return nil, Position{}, err
	}
	f := eventReader{Range: r, limit: limit, at: after}
	if numbers, found := s.changesIn(r, from); found {
		defer s.mu.RUnlock()
		next = s.addChanges(&f, numbers, from, skip)
		return f.events, next, nil
	}
	log, revision := s.history.from(from), s.revision
	s.mu.RUnlock()
	for i := log.first; i < log.next; i, skip = i+1, 0 {
		c := log.change(i)
		f.reach(c.revision)
		if !c.rec.empty() {
			if !f.add(c) {
				return f.events, f.at.before(), nil
			}
			continue
		}
		switch all, known := s.addBulk(&f, log.bulk(i), skip); {
		case !known && f.events == nil:
			return s.Events(r, after, limit) // the bulk was dropped concurrently, and with it the position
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

// addChanges examines the changes with the given numbers, which are all that concern f, and returns
// the position to resume from. If the change from is a bulk, it omits skip of its deletions.
func (s *State) addChanges(f *eventReader, numbers []uint64, from uint64, skip int) Position {
	h := &s.history
	for _, n := range numbers {
		if n != from {
			skip = 0
		}
		c := h.change(n)
		f.reach(c.revision)
		f.at.N = h.preceding(n) + skip
		if !c.rec.empty() && !f.add(c) || c.rec.empty() && !s.addBulkLocked(f, h.bulk(n), skip) {
			return f.at.before()
		}
	}
	f.reach(0)
	return Position{Revision: s.revision}
}

// eventReader holds the events found so far, and the position after the last change examined.
type eventReader struct {
	Range
	limit  int
	events []Event
	at     Position
}

// reach is called with the revision of the next change.
func (r *eventReader) reach(revision uint64) {
	if r.at.Revision == revision {
		return
	}
	r.at = Position{Revision: revision}
	if last := len(r.events) - 1; last >= 0 {
		r.events[last].Position.N = 0
	}
}

// add examines a change. It returns false if the limit is reached; at has then still advanced past
// the change.
func (r *eventReader) add(c *change) bool {
	r.at.N++
	if !r.Contains(c.rec.key()) {
		return true
	}
	if len(r.events) == r.limit {
		return false
	}
	if n := len(r.events); n == cap(r.events) && n >= 32 { // a replay, which append would copy many times
		r.events = append(make([]Event, 0, min(16*n, r.limit)), r.events...)
	}
	r.events = append(r.events, Event{KeyValue: c.rec.keyValue(), Deleted: c.deleted, Position: r.at, old: c.old})
	return true
}

// addBulk examines the deletions of b after the first skip. all is false if the limit is reached,
// as with add. known is false if b has been dropped from the history in the meantime.
func (s *State) addBulk(f *eventReader, b *bulk, skip int) (all, known bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if b.number < s.history.first {
		return false, false
	}
	return s.addBulkLocked(f, b, skip), true
}

func (s *State) addBulkLocked(f *eventReader, b *bulk, skip int) (all bool) {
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
			// The entry still holds the deleted version, which may be from the same revision.
			f.events = append(f.events, Event{KeyValue: rec.keyValue(), Deleted: true, Position: f.at, old: s.space.entry(at).rec})
		}
	}
	if first < end {
		f.at.N = before + first + 1
		return false
	}
	f.at.N = before + b.keys
	return true
}

// changeAfter returns the number of the first change after a position. If that is a bulk, skip of its
// deletions precede the position.
func (s *State) changeAfter(r Range, p Position) (n uint64, skip int, err error) {
	h := &s.history
	switch {
	case p.Revision > s.revision:
		return 0, 0, ErrFutureRevision
	case p.Revision < h.earliest() || p.Revision == h.earliest() && p.N > 0:
		if !s.unchanged(r, p) {
			return 0, 0, &CompactedError{Oldest: h.earliest()}
		}
		p = Position{Revision: h.earliest()}
	}
	n = h.after(p.Revision)
	if p.N > 0 {
		n, skip = h.within(p, n)
	}
	return n, skip, nil
}

// within finds the change after a position inside a revision whose changes end before end. If that
// change is a bulk, skip of its deletions precede the position.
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

// unchanged reports whether r is a single live key that was last written before p. A restore brings
// back old revisions, so they prove nothing across one.
func (s *State) unchanged(r Range, p Position) bool {
	if !r.IsSingle() || s.clock.restoredAfter(p.Revision) {
		return false
	}
	at, known := s.find(bytesOf(r.From))
	if !known {
		return false
	}
	rec := s.space.entry(at).rec
	return rec.live() && (rec.mod() < p.Revision || rec.mod() == p.Revision && p.N == 0)
}

// Scan reports which keys change, from a revision on and without gaps. Changes it has not reported
// yet are retained for it, however short the history is. A Scan is for use by one goroutine, which
// must not fall far behind and must call End.
type Scan struct {
	state     *State
	next      uint64 // number of the first unreported change
	lastBatch uint64 // number of the first change of the last batch, whose bulks may still be in use
	missed    []*[blockChanges]change
}

// Changed is a changed key, or a bulk deletion.
type Changed struct {
	Key      string
	Revision uint64
	Deletion *Deletion // nil for a single key
}

// Deletion is a deletion of many keys at one revision. It is valid until the next call on its Scan.
type Deletion struct {
	state *State
	bulk  *bulk
}

// Count returns the number of deleted keys in a range.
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

// Scan starts a scan after the given revision, or at the start of the history if that is later, and
// returns the revision it starts after. Changes in between are not reported.
func (s *State) Scan(after uint64) (c *Scan, from uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := &s.history
	from = min(max(after, h.earliest()), s.revision)
	c = &Scan{state: s, next: h.after(from)}
	c.lastBatch = c.next
	h.scans = append(h.scans, c)
	return c, from
}

// keep is called with a block that the history drops, and the number of the first change after it.
func (s *Scan) keep(behind uint64, block *[blockChanges]change) {
	if s.next < behind {
		s.missed = append(s.missed, block)
	}
}

// Next returns what has changed since the last call, as keys and the revisions of
// their changes, and the newest revision.
func (s *Scan) Next() (changed iter.Seq2[string, uint64], revision uint64) {
	all, revision := s.Changes()
	return func(yield func(string, uint64) bool) {
		for one := range all {
			if one.Deletion == nil && !yield(one.Key, one.Revision) || one.Deletion != nil && !one.Deletion.each(yield) {
				return
			}
		}
	}, revision
}

// Changes is like Next, but reports a bulk deletion as one change.
func (s *Scan) Changes() (changed iter.Seq[Changed], revision uint64) {
	s.state.mu.RLock() // the state modifies c only under the write lock
	defer s.state.mu.RUnlock()
	h := &s.state.history
	first, end := s.next, h.next
	blocks := s.missed
	if from := max(first, h.first); from < end {
		blocks = append(blocks, h.blocks[from/blockChanges-h.first/blockChanges:]...)
	}
	var bulks []*bulk
	for _, b := range slices.Concat(s.state.dropped, h.bulks) {
		if b.number >= first {
			bulks = append(bulks, b)
		}
	}
	s.next, s.lastBatch, s.missed = end, first, nil
	return func(yield func(Changed) bool) {
		bulks := bulks
		for n := first; n < end; n++ {
			change := &blocks[n/blockChanges-first/blockChanges][n%blockChanges]
			one := Changed{Revision: change.revision}
			if !change.rec.empty() {
				one.Key = change.rec.key()
			} else {
				one.Deletion, bulks = &Deletion{s.state, bulks[0]}, bulks[1:]
			}
			if !yield(one) {
				return
			}
		}
	}, s.state.revision
}

// NearCompaction reports whether at least half of the history's capacity has been used since a
// revision. A reader that still needs the changes after it should read them soon. A hold does not
// count, because it can end at any entry.
func (s *Scan) NearCompaction(revision uint64) bool {
	s.state.mu.RLock()
	defer s.state.mu.RUnlock()
	h, keep := &s.state.history, &s.state.cluster.limits
	if revision < h.earliest() || s.state.revision-revision >= keep.historyRevisions/2 {
		return true
	}
	n := h.after(revision)
	if n == h.next {
		return false
	}
	before := h.bytesBefore
	if n > h.floor {
		before = h.change(n - 1).bytes
	}
	return h.change(h.next-1).bytes-before >= keep.historyBytes/2
}

// End ends the scan, so that the state retains nothing more for it.
func (s *Scan) End() {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	h := &s.state.history
	h.scans = slices.DeleteFunc(h.scans, func(other *Scan) bool { return other == s })
}
