package fsm

import "sync"

// DiffQuery asks how keys differ between two revisions.
type DiffQuery struct {
	Range
	// Then is the earlier revision, which may be beyond the history. 0 is the state before the first
	// write.
	Then uint64
	// Last, if it is after Then, makes the earlier moment a [Span] from Then to Last.
	Last uint64
	// Now is the later revision, which must be in the history. 0 is the newest. With Past, it may have
	// left the history, unless a restore has replaced that.
	Now uint64
	// Past selects the keys that existed at Then, instead of those that differ.
	Past bool
	// Limit is the maximum number of keys in the page; 0 means 1,000.
	Limit int
}

// Difference is a key at two moments. At the earlier one it had a value, was absent, or is unknown.
type Difference struct {
	Key string
	// Then and Now are nil if the key did not exist. Then is also nil if it is unknown.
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
	// Incomplete means that keys that were deleted since the earlier revision may be missing. Otherwise
	// the keys that are not listed were absent, or do not differ.
	Incomplete bool
}

// Diff compares the values of a range at two moments. Its cost depends on the number of keys that it
// passes, and writes proceed meanwhile. The error is [ErrFutureRevision], a *[BeforeHistoryError] or
// a *[RestoredError] for Then, or a *[CompactedError] for Now.
func (s *State) Diff(q DiffQuery) (DiffPage, error) { return s.diff(q, s.mu.RLocker()) }

func (s *State) diff(q DiffQuery, lock sync.Locker) (DiffPage, error) {
	if q.Limit <= 0 {
		q.Limit = defaultLimit
	}
	page := DiffPage{Now: q.Now}
	if page.Now == 0 {
		page.Now = s.Revision()
	}
	c := comparison{
		state: s, lock: lock, Range: q.Range, then: Span{q.Then, max(q.Then, q.Last)}, now: page.Now,
		pastOnly: q.Past, paged: !q.IsSingle(),
	}
	err := c.each(func(p pair) bool {
		switch {
		case q.Past && p.then.absent(), !q.Past && !p.differs():
		case len(page.Items) == q.Limit:
			page.Next = p.key
		default:
			page.Items = append(page.Items, Difference{Key: p.key, Then: p.then.rec.optional(), Now: p.now.optional(), Unknown: !p.then.known})
		}
		return page.Next == ""
	})
	if err != nil {
		return DiffPage{}, err
	}
	page.Incomplete = c.incomplete || c.lacksLeased
	return page, nil
}
