package fsm

import (
	"maps"
	"slices"

	"github.com/forkbikash/keyval/core/command"
)

// changedKey is a key just before a revision, at that revision, and now.
type changedKey struct {
	key           string
	before, after past
	now           record
}

// runChange is [revertPlan.run] for a revert of one revision. Like git revert, it compares contents: a
// key may have been written since, as long as it holds what the revision wrote, or what it replaced.
func (r *revertPlan) runChange(change func(pair)) error {
	keys, recent, err := r.keysInHistory()
	if err == nil && !recent {
		keys, err = r.keysInJournal()
	}
	if err != nil {
		return err
	}
	var unknown, changed, undone KeyList
	for _, k := range keys {
		made, since, undo := pair{k.key, k.before, k.after.rec}, pair{k.key, k.after, k.now}, pair{k.key, k.before, k.now}
		switch {
		case !k.before.known || !k.after.known:
			if !made.leased() && !undo.leased() {
				unknown.add(k.key)
			}
		case !made.differs():
		case made.leased():
			r.result.Skipped++
		case !undo.differs() && !undo.leased():
			undone.add(k.key)
		case since.differs() || since.leased():
			changed.add(k.key)
		case k.before.absent():
			r.result.Deleted++
			change(undo)
		default:
			r.result.Written++
			change(undo)
		}
	}
	switch {
	case unknown.Count > 0 || r.incomplete:
		return &IncompleteError{KeyList: unknown, Deletions: r.incomplete}
	case changed.Count > 0:
		return &ChangedError{KeyList: changed, Expected: r.GetRevision() + 1}
	case undone.Count > 0 && r.result.Written+r.result.Deleted == 0:
		return &ChangedError{KeyList: undone, Expected: r.GetRevision() + 1}
	}
	r.result.Revision = r.now
	return nil
}

// keysInHistory returns the keys that the revision has written or deleted, in order, if it is recent. Other
// keys in the range cost nothing.
func (r *revertPlan) keysInHistory() (keys []changedKey, recent bool, _ error) {
	r.lock.Lock()
	defer r.lock.Unlock()
	s, h, before := r.state, &r.state.history, r.GetRevision()
	switch {
	case !s.since(version12):
		return nil, false, command.ErrTooNew // only a dry run gets here
	case before >= s.revision:
		return nil, false, ErrFutureRevision
	case before < h.earliest():
		return nil, false, nil
	}
	r.now = s.revision
	var names []string
	add := func(rec record) bool {
		if r.Contains(rec.key()) {
			names = append(names, rec.key())
		}
		return len(names) <= MaxRevertKeys
	}
	for n, end := h.after(before), h.after(before+1); n < end; n++ {
		if rec := h.change(n).rec; !rec.empty() {
			add(rec)
		} else {
			s.eachVersion(h.bulk(n).trees, r.Range, func(at slot) (record, bool) { return s.space.entry(at).rec, true }, add)
		}
		if len(names) > MaxRevertKeys {
			return nil, false, ErrRevertTooLarge
		}
	}
	slices.Sort(names)
	for _, key := range slices.Compact(names) {
		keys = append(keys, changedKey{key, proven(s.versionOf(key, before)), proven(s.versionOf(key, before+1)), s.versionOf(key, r.now)})
	}
	return keys, true, nil
}

// keysInJournal returns the keys that may have changed in an older revision or since, in order. The journal's
// own list of a revision's keys may have gaps, and does not say so. Comparisons of the whole range do.
func (r *revertPlan) keysInJournal() (keys []changedKey, _ error) {
	if err := r.admit(); err != nil {
		return nil, err
	}
	found, base, leased := map[string]*changedKey{}, r.comparison, r.leasedByChange()
	for _, revision := range []uint64{r.GetRevision(), r.GetRevision() + 1} {
		c := base
		c.then = Span{revision, revision}
		err := c.eachLimited(func(p pair) {
			if p.unchanged() {
				return
			}
			if found[p.key] == nil {
				found[p.key] = &changedKey{p.key, proven(p.now), proven(p.now), p.now}
			}
			if revision == r.GetRevision() {
				found[p.key].before = p.then
			} else {
				found[p.key].after = p.then
			}
		})
		if err != nil {
			return nil, err
		}
		r.incomplete = r.incomplete || c.incomplete
	}
	for _, e := range leased {
		if k := found[e.key()]; k != nil && k.after.absent() {
			k.after = proven(e.after)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(found)) {
		keys = append(keys, *found[key])
	}
	return keys, nil
}

// leasedByChange returns the edits in which the revision gave a key a lease. Once the lease has ended, a
// comparison would take them for deletions.
func (r *revertPlan) leasedByChange() []*edit {
	r.lock.Lock()
	j := r.state.journal.view()
	r.lock.Unlock()
	return j.edits(r.Range, r.GetRevision(), r.GetRevision()+1, 1, func(e *edit) bool {
		return !e.after.empty() && e.ends && r.Contains(e.key())
	})
}
