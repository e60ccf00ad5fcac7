package fsm

import (
	"cmp"
	"math"
	"slices"
	"sync"
)

// DiffQuery asks how keys differ between two revisions.
type DiffQuery struct {
	Range
	// Then is the earlier revision, which may be beyond the history. 0 is the state before the first
	// write.
	Then uint64
	// Now is the later revision, which must be in the history. 0 is the newest.
	Now uint64
	// Past selects the keys that existed at Then, instead of those that differ.
	Past bool
	// Limit is the maximum number of keys in the page; 0 means 1,000.
	Limit int
}

// Difference is a key at two revisions.
type Difference struct {
	Key string
	// Then and Now are nil if the key did not exist.
	Then, Now *KeyValue
	// Unknown means that the journal no longer tells what the key was at the earlier revision.
	Unknown bool
}

// DiffPage is a page of differences, in key order.
type DiffPage struct {
	// Now is the later revision. Pass it in the query for the next page.
	Now   uint64
	Items []Difference
	// Next is the first key of the next page. It is empty on the last page.
	Next string
	// Incomplete means that keys that were deleted since the earlier revision may be missing.
	Incomplete bool
}

// Diff compares the values of a range at two revisions. Its cost depends on the number of keys that
// it passes, and writes proceed meanwhile. The error is [ErrFutureRevision], a *[BeforeHistoryError]
// for Then, or a *[CompactedError] for Now.
func (s *State) Diff(q DiffQuery) (DiffPage, error) {
	if q.Limit <= 0 {
		q.Limit = defaultLimit
	}
	page := DiffPage{Now: q.Now}
	if page.Now == 0 {
		page.Now = s.Revision()
	}
	c := comparison{state: s, lock: s.mu.RLocker(), Range: q.Range, then: q.Then, now: page.Now, pastOnly: q.Past}
	err := c.each(func(p pair) bool {
		switch {
		case q.Past && p.then == "" && !p.unknown, !q.Past && !p.differs():
		case len(page.Items) == q.Limit:
			page.Next = p.key
		default:
			page.Items = append(page.Items, Difference{Key: p.key, Then: p.then.optional(), Now: p.now.optional(), Unknown: p.unknown})
		}
		return page.Next == ""
	})
	if err != nil {
		return DiffPage{}, err
	}
	page.Incomplete = c.incomplete()
	return page, nil
}

// pair is a key's live versions at two revisions.
type pair struct {
	key       string
	then, now record // empty if the key did not exist
	unknown   bool   // then is not known
}

func (p pair) differs() bool {
	return p.unknown || (p.then == "") != (p.now == "") || p.then != "" && p.then.fields().value != p.now.fields().value
}

// leased reports whether the key has a lease at either revision.
func (p pair) leased() bool {
	return p.then != "" && !p.then.permanent() || p.now != "" && !p.now.permanent()
}

// comparison walks a range at two revisions, a chunk at a time. It reads the earlier revision from
// the history if it can, and otherwise pieces it together from the versions that are left.
type comparison struct {
	Range
	state     *State
	lock      sync.Locker // guards state for reading
	then, now uint64
	pastOnly  bool // now may be any revision, so the comparison cannot be overtaken by compaction

	journal *journal // a view; nil while then is in the history
	earlier []record // the journal's versions of keys that existed at then, by key
}

// locked is the lock of a caller that already holds the state's.
type locked struct{}

func (locked) Lock()   {}
func (locked) Unlock() {}

// each calls visit for the keys that exist at either revision, in order, until it returns false.
func (c *comparison) each(visit func(pair) bool) error {
	for from, more := c.From, true; more; {
		ch, err := c.read(from)
		if err != nil {
			return err
		}
		if ch.base > c.then && c.journal == nil {
			if err := c.openJournal(from); err != nil {
				return err
			}
			continue
		}
		for p, ok := c.take(&ch); ok; p, ok = c.take(&ch) {
			if !visit(p) {
				return nil
			}
		}
		from, more = ch.next, ch.next != ""
	}
	return nil
}

// incomplete reports whether each may have missed deleted keys.
func (c *comparison) incomplete() bool {
	return c.journal != nil && slices.Max(c.journal.groupsOf(c.Range)) > c.then
}

// chunk holds the versions of consecutive keys.
type chunk struct {
	base         uint64   // then, or the oldest revision if that is later
	old, current []record // at base and at now
	next         string   // first key of the next chunk
}

func (c *comparison) read(from string) (ch chunk, err error) {
	c.lock.Lock()
	defer c.lock.Unlock()
	s := c.state
	if c.pastOnly {
		c.now = s.revision
	}
	switch {
	case c.then > c.now || c.now > s.revision:
		return ch, ErrFutureRevision
	case c.now < s.history.oldest:
		return ch, &CompactedError{Oldest: s.history.oldest}
	}
	ch.base = max(c.then, s.history.oldest)
	if _, ch.next = s.listed(Range{from, c.To}, ch.base).take(from, pageChunk); !c.Contains(ch.next) {
		ch.next = ""
	}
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

func (c *comparison) openJournal(from string) error {
	c.lock.Lock()
	clock, journal := c.state.clock.view(), c.state.journal.view()
	c.lock.Unlock()
	if len(clock.marks) == 0 || c.then < clock.marks[0].revision {
		return clock.tooEarly()
	}
	c.journal = &journal
	existed := func(e *edit) bool {
		return e.before != "" && Range{from, c.To}.Contains(e.before.key()) && e.before.create() <= c.then
	}
	for _, e := range journal.edits(c.then, math.MaxUint64, math.MaxInt, existed) {
		c.earlier = append(c.earlier, e.before)
	}
	slices.SortFunc(c.earlier, func(a, b record) int { return cmp.Compare(a.key(), b.key()) })
	return nil
}

// take removes the versions of the chunk's first key, and pairs them.
func (c *comparison) take(ch *chunk) (p pair, ok bool) {
	for _, all := range [][]record{ch.old, ch.current, c.earlier} {
		if len(all) > 0 && (p.key == "" || all[0].key() < p.key) {
			p.key = all[0].key()
		}
	}
	if p.key == "" || ch.next != "" && p.key >= ch.next {
		return pair{}, false
	}
	p.now = shift(&ch.current, p.key)
	old := shift(&ch.old, p.key)
	if ch.base == c.then {
		p.then = old
		return p, true
	}
	// All these versions were still current after then. One that was written by then is the answer.
	existed := false
	if old == "" {
		old = shift(&c.earlier, p.key)
	}
	for rec := old; rec != ""; rec = shift(&c.earlier, p.key) {
		if rec.mod() <= c.then {
			p.then = rec
		}
		existed = existed || rec.create() <= c.then
	}
	p.unknown = p.then == "" && (existed || c.journal.lost[groupOf(p.key)] > c.then)
	return p, true
}

// shift removes and returns the first record if it has the key.
func shift(all *[]record, key string) (rec record) {
	if len(*all) > 0 && (*all)[0].key() == key {
		rec, *all = (*all)[0], (*all)[1:]
	}
	return rec
}
