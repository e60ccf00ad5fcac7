package fsm

import (
	"slices"
)

// Range is the keys from From, which may be empty, to below To; an empty To
// means all that follow. The zero value is all keys.
type Range struct{ From, To string }

// Prefix is the range of the keys that begin with p.
func Prefix(p string) Range {
	for n := len(p); n > 0; n-- {
		if last := p[n-1]; last < 0xff {
			return Range{From: p, To: p[:n-1] + string([]byte{last + 1})}
		}
	}
	return Range{From: p}
}

// Single is the range of one key.
func Single(key string) Range { return Range{From: key, To: key + "\x00"} }

// Contains reports whether key lies in the range.
func (r Range) Contains(key string) bool {
	return key >= r.From && (r.To == "" || key < r.To)
}

// Query asks for a page of keys.
type Query struct {
	Range
	// Revision at which to read; 0 is the newest.
	Revision uint64
	// Limit is the most keys that the page has; 0 is 1,000.
	Limit int
	// KeysOnly leaves out the values.
	KeysOnly bool
}

// Page is a part of a range, in key order.
type Page struct {
	// Revision that the page shows. The next page shows the same if the query
	// asks for it.
	Revision uint64
	Items    []KeyValue
	// Next is the first key of the next page, where a query for it begins. It is
	// empty on the last page.
	Next string
}

const (
	defaultLimit = 1000
	// pageChunk is how many keys are looked at under one hold of the lock.
	pageChunk = 1000
)

// GetAt returns key as it was at a revision, 0 being the newest. The error is
// [ErrFutureRevision] or a *[CompactedError].
func (s *State) GetAt(key []byte, revision uint64) (kv KeyValue, found bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if revision, err = s.readable(revision); err != nil {
		return KeyValue{}, false, err
	}
	if at, ok := s.findAt(key, revision); ok {
		if rec, live := s.versionAt(at, revision); live {
			return rec.keyValue(), true, nil
		}
	}
	return KeyValue{}, false, nil
}

// Oldest is the oldest revision that can be read.
func (s *State) Oldest() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.history.oldest
}

// Compacted is the oldest revision that can be read. While that is 0, nothing was forgotten, and
// lossless is the newest compaction that asked for it all the same: see command.CompactLossless.
func (s *State) Compacted() (oldest uint64, lossless uint32) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.history.oldest, s.history.lossless
}

// List returns a page of keys in their order. It costs what the page does,
// however many keys there are. Between the parts of a long page writes go on; it
// ends early, with Next, should they compact its revision. One that is kept (see
// [State.Keep]) can always be read. The error is
// [ErrFutureRevision] or a *[CompactedError].
func (s *State) List(q Query) (Page, error) {
	if q.Limit <= 0 {
		q.Limit = defaultLimit
	}
	page := Page{Revision: q.Revision, Next: q.From}
	for first := true; first || page.Next != "" && len(page.Items) < q.Limit; first = false {
		if err := s.extend(&page, q); err != nil && first {
			return Page{}, err
		} else if err != nil {
			break
		}
	}
	return page, nil
}

// extend adds the next keys to a page.
func (s *State) extend(page *Page, q Query) (err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var kept []*keptRevision
	if page.Revision, kept, err = s.listable(page.Revision); err != nil {
		return err
	}
	var trees forest
	version, upper := func(at slot) (record, bool) { return s.versionAt(at, page.Revision) }, pageChunk
	if kept == nil {
		trees = s.listed(Range{page.Next, q.To}, page.Revision)
	} else {
		trees = s.listedBefore(kept[0].history.floor)
		version, upper = func(at slot) (record, bool) { return s.keptVersion(kept, at) }, scanChunk
	}
	found, next := trees.take(page.Next, min(upper, q.Limit-len(page.Items)))
	if next != "" && !q.Contains(next) {
		next = ""
	}
	for _, at := range found {
		if !q.Contains(s.space.entries.key(at)) {
			break
		}
		if rec, live := version(at); live {
			kv := rec.keyValue()
			if q.KeysOnly {
				kv.Value = nil
			}
			page.Items = append(page.Items, kv)
		}
	}
	page.Next = next
	return nil
}

// Count returns how many keys of the range exist at a revision, 0 being the
// newest, and that revision. It costs what has changed since, and not what there
// is to count. The error is [ErrFutureRevision] or a *[CompactedError].
func (s *State) Count(r Range, revision uint64) (keys, at uint64, err error) {
	s.mu.RLock()
	if at, err = s.readable(revision); err != nil {
		s.mu.RUnlock()
		return 0, 0, err
	}
	n, since := s.counted(r, at)
	s.mu.RUnlock()
	return uint64(n + since.difference(r)), at, nil
}

// counted is how many keys of a range there are, with those that were deleted in bulk since a
// revision. The changes since then tell the difference.
func (s *State) counted(r Range, revision uint64) (keys int, since history) {
	keys = s.space.live.count(r)
	for _, b := range s.history.bulksAfter(revision) {
		keys += b.trees.count(r)
	}
	return keys, s.history.from(s.history.after(revision))
}

// difference is how many keys of a range these changes removed one by one, less what they added.
func (h *history) difference(r Range) (keys int) {
	for i := h.first; i < h.next; i++ {
		c := h.change(i)
		if c.rec == "" || !r.Contains(c.rec.key()) {
			continue
		}
		if c.old != "" {
			keys++
		}
		if !c.deleted {
			keys--
		}
	}
	return keys
}

// readable is the revision to read at, if it can be.
func (s *State) readable(revision uint64) (uint64, error) {
	switch {
	case revision == 0:
		return s.revision, nil
	case revision > s.revision:
		return 0, ErrFutureRevision
	case revision < s.history.oldest:
		return 0, &CompactedError{Oldest: s.history.oldest}
	}
	return revision, nil
}

// versionAt is the version of an entry at a revision that is readable.
func (s *State) versionAt(at slot, revision uint64) (rec record, live bool) {
	e := s.space.entry(at)
	rec = e.rec
	for n := e.last; n >= s.history.floor; {
		c := s.history.change(n)
		if c.revision <= revision {
			break
		}
		rec = c.old
		if c.back == 0 {
			break
		}
		n -= uint64(c.back)
	}
	return rec, rec != "" && rec.live()
}

// Newest returns the keys of a range that were created last before a revision, newest
// first and without their values: as many as the query's limit. It looks at every key
// of the range, and writes go on meanwhile. The error is [ErrFutureRevision] or a
// *[CompactedError].
func (s *State) Newest(q Query, before uint64) (Page, error) {
	n := newestKeys{Page: Page{Revision: q.Revision, Next: q.From}, before: before}
	for first := true; first || n.Next != ""; first = false {
		if err := s.scanNewest(&n, q); err != nil {
			return Page{}, err
		}
	}
	return n.Page, nil
}

// newestKeys are the answer so far, whose Next is where to look on.
type newestKeys struct {
	Page
	before uint64
}

// scanNewest goes through the next keys.
func (s *State) scanNewest(n *newestKeys, q Query) (err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if n.Revision, err = s.readable(n.Revision); err != nil {
		return err
	}
	found, next := s.listed(Range{n.Next, q.To}, n.Revision).take(n.Next, pageChunk)
	if next != "" && !q.Contains(next) {
		next = ""
	}
	for _, at := range found {
		if !q.Contains(s.space.entries.key(at)) {
			break
		}
		if rec, live := s.versionAt(at, n.Revision); live && rec.create() < n.before {
			n.add(rec, q.Limit)
		}
	}
	n.Next = next
	return nil
}

// add takes a key that is among the newest so far.
func (n *newestKeys) add(rec record, limit int) {
	at, create := len(n.Items), rec.create()
	for at > 0 && n.Items[at-1].CreateRevision < create {
		at--
	}
	if at == limit {
		return
	}
	if len(n.Items) == limit {
		n.Items = n.Items[:limit-1]
	}
	kv := rec.keyValue()
	kv.Value = nil
	n.Items = slices.Insert(n.Items, at, kv)
}
