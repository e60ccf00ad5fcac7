package fsm

import (
	"cmp"
	"slices"
	"sync"

	"github.com/forkbikash/keyval/core/internal/rule"
)

// past is what a key was throughout a span of revisions: a version, absent, or unknown. Every
// question about the past is answered with one. The zero value is unknown, because the other two
// need proof.
type past struct {
	known bool
	rec   record // empty if the key was absent, or is unknown
}

func proven(rec record) past { return past{true, rec} }

func (p past) absent() bool { return p.known && p.rec.empty() }

// evidence collects what the surviving versions of a key say about a span.
type evidence struct {
	span    Span
	version record // current throughout the span
	existed bool   // the key existed during at least a part of it
}

// add considers a version that was current up to and including a revision, at least span.First.
func (e *evidence) add(rec record, until uint64) {
	if rec.empty() {
		return
	}
	if rec.mod() <= e.span.First && until >= e.span.Last {
		e.version = rec
	}
	e.existed = e.existed || rec.create() <= e.span.Last
}

// addEdit considers a change after span.First.
func (e *evidence) addEdit(change *edit) {
	e.add(change.before, change.revision-1)
	e.existed = e.existed || change.revision <= e.span.Last
}

// conclude returns the answer. A key that existed is either still there or was deleted, so it was
// absent only if no trace of it is left and no deletion of it can have been forgotten.
func (e *evidence) conclude(forgotten bool) past {
	if e.version.empty() && (e.existed || forgotten) {
		return past{}
	}
	return proven(e.version)
}

// pair is a key then and now.
type pair struct {
	key  string
	then past
	now  record // empty if the key does not exist
}

func (p pair) differs() bool { return !p.then.known || !p.then.rec.sameContents(p.now) }

// unchanged reports whether the key is known to have had the version that it has now.
func (p pair) unchanged() bool { return p.then.known && p.then.rec.equal(p.now) }

// leased reports whether the key is known to have a lease, then or now.
func (p pair) leased() bool {
	return !p.then.rec.empty() && !p.then.rec.permanent() || !p.now.empty() && !p.now.permanent()
}

// comparison walks a range at two moments, a chunk at a time. It reads the earlier one from the
// history if it can, and otherwise pieces it together from the versions that are left.
type comparison struct {
	Range
	state    *State
	lock     sync.Locker // guards state for reading
	then     Span
	now      uint64
	pastOnly bool // now may be any revision, so the comparison cannot be overtaken by compaction
	paged    bool // it reads a small part of the range, so it completes the journal's index
	version8 bool // it concludes as that version did, which overlooked the ends of leases

	edits  editMerge
	merged uint64 // edits has the journal up to this revision; 0 if it is not open

	// Keys may be missing that were deleted since then, and that had no lease then, or had one.
	incomplete, lacksLeased bool
}

// locked is the lock of a caller that already holds the state's.
type locked struct{}

func (locked) Lock()   {}
func (locked) Unlock() {}

// chunk holds the versions of consecutive keys, and all that was known about deleted keys when they
// were read. Between two chunks, a key can move from the state to the journal, or be forgotten.
type chunk struct {
	base         uint64   // the last revision of then, or the oldest revision if that is later
	old, current []record // at base and at now
	next         string   // first key of the next chunk

	journal  *journal // a view without the edits that are already merged; nil if the history suffices
	revision uint64   // of the state
}

// each calls visit for the keys that exist now or may have existed then, in order, until it returns
// false.
func (c *comparison) each(visit func(pair) bool) error {
	for from, more := c.From, true; more; {
		ch, err := c.read(from)
		if err != nil {
			return err
		}
		if ch.journal != nil {
			c.merge(&ch, from)
		}
		for key := c.nextKey(&ch); key != ""; key = c.nextKey(&ch) {
			p, traced := c.take(&ch, key)
			if traced && !c.version8 && c.From == key && c.Range == Single(key) { // no other key can be missing
				c.incomplete, c.lacksLeased = false, false
			}
			if traced && !visit(p) {
				return nil
			}
		}
		from, more = ch.next, ch.next != ""
	}
	return nil
}

func (c *comparison) read(from string) (ch chunk, err error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	s := c.state
	if c.pastOnly && !s.clock.restoredAfter(c.now) {
		c.now = s.revision
	}
	switch {
	case c.then.Last > c.now || c.now > s.revision:
		return ch, ErrFutureRevision
	case c.now < s.history.earliest():
		return ch, &CompactedError{Oldest: s.history.earliest()}
	}
	ch.base, ch.revision = max(c.then.Last, s.history.oldest), s.revision
	if c.then.First < s.history.earliest() || ch.base > c.then.First {
		if err := s.clock.check(c.then); err != nil {
			return ch, err
		}
	}
	if ch.base > c.then.First {
		ch.journal = c.viewJournal()
	}
	rest := Range{from, c.To}
	_, ch.next = s.listed(rest, ch.base).takeIn(rest, s.chunkKeys)
	part := Range{from, cmp.Or(ch.next, c.To)}
	ch.old, ch.current = s.versionsAt(part, ch.base), s.versionsAt(part, c.now)
	return ch, nil
}

// versionsAt returns the live versions of a range at a readable revision.
func (s *State) versionsAt(r Range, revision uint64) (all []record) {
	s.eachVersion(s.listed(r, revision), r, func(at slot) (record, bool) { return s.versionAt(at, revision) }, func(rec record) bool {
		all = append(all, rec)
		return true
	})
	return all
}

func (c *comparison) viewJournal() *journal {
	j := c.state.journal.viewAfter(c.merged)
	if !c.version8 && !rule.Off(rule.LeaseEnds) {
		j.leaseEnds = c.state.knownLeaseEnds()
	}
	return &j
}

// merge adds the edits of a chunk to those that the comparison reads.
func (c *comparison) merge(ch *chunk, from string) {
	if c.merged > 0 && rule.Off(rule.FreshEvidence) {
		return
	}
	first, rest := c.then.First, Range{from, c.To}
	c.edits.after = first
	relevant := func(e *edit) bool {
		return (e.revision <= c.then.Last || !e.before.empty() && e.before.create() <= c.then.Last) && rest.Contains(e.key())
	}
	for i := range classes {
		switch q := &ch.journal.classes[i]; {
		case q.len == 0:
		case c.paged && c.merged == 0:
			for _, r := range q.index.runs(q, first) {
				c.edits.add(r, from)
			}
		case c.merged == 0:
			_, applying := c.lock.(locked) // all requests would wait for a sort
			c.edits.add(sortEdits(&q.queue, 0, q.index.search(q, rest, q.after(first), q.len, !applying), relevant), from)
		default:
			c.edits.add(sortEdits(&q.queue, 0, descending(q.after(first), q.len), relevant), from)
		}
	}
	c.merged = ch.revision
	c.incomplete = c.incomplete || slices.Max(ch.journal.groupsOf(c.Range)) > first
	c.lacksLeased = c.lacksLeased || ch.journal.leaseEnds.after(rest, first)
}

// nextKey returns the chunk's first key, or "" at its end.
func (c *comparison) nextKey(ch *chunk) string {
	key := c.edits.key()
	for _, all := range [][]record{ch.old, ch.current} {
		if len(all) > 0 && (key == "" || all[0].key() < key) {
			key = all[0].key()
		}
	}
	if !c.Contains(key) || ch.next != "" && key >= ch.next {
		return ""
	}
	return key
}

// take removes the versions of the chunk's first key, and pairs them. traced is false for a key that
// is gone and of which only later versions are left. If it may have existed, the flags of c say so.
func (c *comparison) take(ch *chunk, key string) (p pair, traced bool) {
	p = pair{key: key, now: shift(&ch.current, key)}
	old := shift(&ch.old, key)
	if ch.journal == nil {
		p.then = proven(old)
		return p, true
	}
	e := evidence{span: c.then}
	e.add(old, ch.base)
	c.edits.take(key, e.addEdit)
	p.then = e.conclude(e.version.empty() && ch.journal.forgot(key, c.then.First))
	if !p.now.empty() || e.existed {
		return p, true
	}
	return p, !old.empty() && !ch.journal.leaseEnds.after(Single(key), c.then.First)
}

// shift removes and returns the first record if it has the key.
func shift(all *[]record, key string) (rec record) {
	if len(*all) > 0 && (*all)[0].key() == key {
		rec, *all = (*all)[0], (*all)[1:]
	}
	return rec
}
