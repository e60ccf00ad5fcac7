package fsm

import (
	"cmp"
	"slices"
	"time"
)

// Change is a change of one key, with its origin.
type Change struct {
	Key      string
	Revision uint64
	// Time is zero for a revision from before version 8.
	Time time.Time
	// Approximate means that the change itself is no longer kept, but the version that it wrote is.
	// It was made shortly before Time, and Author, Message and Before are unknown.
	Approximate     bool
	Author, Message string
	// Before is nil for a creation, and After for a deletion.
	Before, After *KeyValue
}

// ChangeQuery asks for a page of changes, newest first.
type ChangeQuery struct {
	Range
	// After excludes the revisions up to and including it.
	After uint64
	// Start is where to start. For the first page, set only its Revision, to the newest one wanted.
	Start ChangeCursor
	// Limit is the maximum number of changes in the page; 0 means 1,000.
	Limit int
	// HideCompacted omits what is hidden from users other than root: see [State.HiddenBefore].
	HideCompacted bool
}

// ChangeCursor is a position among changes: at a revision, after some of its changes.
type ChangeCursor struct {
	Revision uint64
	// N changes of the revision were examined in the history, or those up to Key in the journal. If
	// a revision leaves the history between two pages, its changes are listed again.
	N   int
	Key string
}

// ChangePage is a page of changes.
type ChangePage struct {
	Changes []Change
	// Restores are those among the revisions of the page, newest first. They concern all keys.
	Restores []Restoration
	// Next starts the next page. Its Revision is 0 on the last page.
	Next ChangeCursor
	// Revision is the state's newest.
	Revision uint64
	// Restored is the revision of the newest restore, or 0. Cursors from before it are invalid.
	Restored uint64
	// Begin is the revision after which changes have times. Complete is the one after which all
	// changes are kept; before it, only those in the journal are. Unknown times are zero.
	Begin, Complete Moment
}

// Moment is a revision and its time.
type Moment struct {
	Revision uint64
	Time     time.Time
}

// Restoration is the restore of a backup. The history before it is that of the backup, and lacks
// what happened between the two.
type Restoration struct {
	Moment
	Author string
	// Backup has no time if the backup has none.
	Backup Moment
	// Foreign means that the backup was another cluster's, and that its history has replaced this
	// cluster's own. The revisions and times that this cluster had itself are unknown.
	Foreign bool
}

// changeReader collects a page of changes from views of the state.
type changeReader struct {
	ChangeQuery
	ChangePage
	state   *State
	log     history
	clock   clock
	journal journal
	current record // of a single key
	hidden  uint64 // the changes up to this revision are omitted

	own   []uint64 // numbers of the range's changes, if byKey is set
	byKey bool
}

// Changes returns changes from the history and, beyond it, from the journal. Writes proceed while it
// searches them.
func (s *State) Changes(q ChangeQuery) ChangePage {
	if q.Limit <= 0 {
		q.Limit = defaultLimit
	}
	for {
		r := s.changeReader(q)
		done, known := r.readHistory()
		if !known { // the history has moved on
			continue
		}
		if !done {
			r.readJournal()
		}
		r.readRestores()
		return r.ChangePage
	}
}

func (s *State) changeReader(q ChangeQuery) *changeReader {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := &changeReader{ChangeQuery: q, state: s, log: s.history.from(s.history.floor), clock: s.clock.view(), journal: s.journal.view()}
	if q.IsSingle() {
		r.current, _ = s.newest(bytesOf(q.From))
	}
	if q.HideCompacted {
		r.hidden = s.hiddenBefore()
	}
	r.own, r.byKey = s.changesIn(q.Range, r.first())
	r.Revision = s.revision
	complete, _ := r.clock.stampOf(max(r.log.earliest(), r.hidden))
	r.Complete = Moment{complete.revision, r.clock.timeOf(complete.time)}
	if len(r.clock.marks) == 0 {
		r.Begin.Revision = s.revision
	} else if r.Begin = (Moment{r.clock.eras[0].revision, timeOf(r.clock.eras[0].start)}); r.Complete.Revision == r.Begin.Revision {
		r.Complete = r.Begin
	}
	return r
}

// first returns the number of the oldest change in the history that the query covers.
func (r *changeReader) first() uint64 { return r.log.after(max(r.After, r.log.oldest, r.hidden)) }

// lastBefore returns the number of the newest change in [first, end) that may concern the range, or 0.
func (r *changeReader) lastBefore(first, end uint64) uint64 {
	if r.byKey {
		if i, _ := slices.BinarySearch(r.own, end); i > 0 {
			return r.own[i-1]
		}
		return 0
	}
	for n := end - 1; n >= first; n-- {
		if rec := r.log.change(n).rec; rec.empty() || r.Contains(rec.key()) {
			return n
		}
	}
	return 0
}

// readHistory reads the revisions in the history. done means that the page is full, and known is
// false if a bulk deletion was dropped in the meantime.
func (r *changeReader) readHistory() (done, known bool) {
	log, first := &r.log, r.first()
	for n := r.lastBefore(first, log.after(max(r.Start.Revision, log.oldest))); n > 0; {
		revision := log.change(n).revision
		start := log.after(revision - 1)
		if done, known = r.readRevision(revision, start, n+1); done || !known {
			return done, known
		}
		n = r.lastBefore(first, start)
	}
	return false, true
}

// readRevision reads the changes [start, end), with which a revision begins.
func (r *changeReader) readRevision(revision, start, end uint64) (done, known bool) {
	f, skip := eventReader{Range: r.Range, limit: r.Limit - len(r.Changes), at: Position{Revision: revision}}, 0
	if revision == r.Start.Revision && r.Start.N > 0 {
		f.at.N = r.Start.N
		start, skip = r.log.within(f.at, end)
	}
	for n := start; n < end && !done; n, skip = n+1, 0 {
		if c := r.log.change(n); !c.rec.empty() {
			done = !f.add(c)
			continue
		}
		all, known := r.state.addBulk(&f, r.log.bulk(n), skip)
		if !known {
			return false, false
		}
		done = !all
	}
	st, _ := r.clock.stampOf(revision)
	for _, e := range f.events {
		c := r.newChange(e.Key, st, e.old)
		if !e.Deleted {
			c.After = new(e.KeyValue)
		}
		r.Changes = append(r.Changes, c)
	}
	if done {
		r.Next = ChangeCursor{Revision: revision, N: f.at.N - 1}
	}
	return done, true
}

// readRestores adds the restores down to the next page.
func (r *changeReader) readRestores() {
	for _, one := range slices.Backward(r.clock.restores) {
		r.Restored = max(r.Restored, one.revision)
		if one.revision <= r.Start.Revision && one.revision > max(r.After, r.Next.Revision) {
			r.Restores = append(r.Restores, r.clock.describe(&one))
		}
	}
}

func (r *changeReader) newChange(key string, st stamp, before record) Change {
	n := st.note.value()
	return Change{Key: key, Revision: st.revision, Time: r.clock.timeOf(st.time), Author: n.author, Message: n.message, Before: before.optional()}
}

// optional converts a live record, or returns nil for the empty one.
func (r record) optional() *KeyValue {
	if r.empty() {
		return nil
	}
	return new(r.keyValue())
}

// readJournal reads the revisions before the history.
func (r *changeReader) readJournal() {
	upTo := min(r.Start.Revision, max(r.log.oldest, r.hidden))
	wanted := func(e *edit) bool {
		key := e.key()
		return r.Contains(key) && !e.isErased() && (e.revision < r.Start.Revision || key > r.Start.Key)
	}
	edits := r.journal.edits(r.Range, max(r.After, r.hidden), upTo, r.Limit+1, wanted)
	orphan := r.orphan(edits, upTo)
	if orphan != nil && wanted(orphan) {
		edits = append(edits, orphan)
	}
	slices.SortFunc(edits, func(a, b *edit) int {
		if a.revision != b.revision {
			return cmp.Compare(b.revision, a.revision)
		}
		return cmp.Compare(a.key(), b.key())
	})
	for i, e := range edits {
		// A cursor cannot separate two changes of one key in one revision.
		same := i > 0 && edits[i-1].revision == e.revision
		if len(r.Changes) >= r.Limit && (!same || edits[i-1].key() != e.key()) {
			if r.Next.Revision = e.revision; same {
				r.Next.Key = edits[i-1].key()
			}
			return
		}
		c := r.newChange(e.key(), e.stamp, e.before)
		c.After = e.after.optional()
		if e == orphan {
			st, exact := r.clock.stampOf(e.revision)
			c.Time, c.Approximate = r.clock.timeOf(st.time), true
			if exact {
				c.Author, c.Message = st.note.value().author, st.note.value().message
			}
		}
		r.Changes = append(r.Changes, c)
	}
}

// orphan returns an edit for the current version of a single key, if the change that wrote it is no
// longer kept. The history of an existing key is thus never empty.
func (r *changeReader) orphan(edits []*edit, upTo uint64) *edit {
	if r.current.empty() || !r.current.live() {
		return nil
	}
	mod := r.current.mod()
	if mod <= r.After || mod > upTo || slices.ContainsFunc(edits, func(e *edit) bool { return e.revision == mod }) {
		return nil
	}
	return &edit{revision: mod, after: r.current}
}
