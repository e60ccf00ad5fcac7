package check

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// changeLog holds every change to the store, as reported by the watches.
type changeLog struct {
	changes []Change
	byKey   map[string][]*Change
	last    uint64 // the log is complete up to this revision
}

// readLog builds a log from the longest watch and compares all watches with it. It returns
// nil if no watch covers all keys from the beginning.
func (h *History) readLog(v *Verdict) *changeLog {
	var longest *Watch
	for i := range h.Watches {
		w := &h.Watches[i]
		if !w.inOrder(v) {
			return nil
		}
		if w.After == 0 && w.Prefix == "" && (longest == nil || w.completeThrough() > longest.completeThrough()) {
			longest = w
		}
	}
	if longest == nil {
		return nil
	}
	log := &changeLog{changes: longest.Changes, byKey: make(map[string][]*Change), last: longest.completeThrough()}
	for i := range log.changes {
		c := &log.changes[i]
		log.byKey[c.Key] = append(log.byKey[c.Key], c)
	}
	for i := range h.Watches {
		log.compare(v, &h.Watches[i])
	}
	return log
}

// position parses an event ID. The last event of a revision has no sequence number.
func (c *Change) position() (revision, number uint64) {
	before, after, within := strings.Cut(c.ID, ".")
	revision, _ = strconv.ParseUint(before, 10, 64)
	if !within {
		return revision, math.MaxUint64
	}
	number, _ = strconv.ParseUint(after, 10, 64)
	return revision, number
}

// completeThrough returns the last revision for which the watch delivered all events.
func (w *Watch) completeThrough() uint64 {
	if len(w.Changes) == 0 {
		return w.After
	}
	revision, number := w.Changes[len(w.Changes)-1].position()
	if number != math.MaxUint64 {
		revision--
	}
	return revision
}

func (w *Watch) inOrder(v *Verdict) bool {
	revision, number := w.After, uint64(math.MaxUint64)
	for i := range w.Changes {
		c := &w.Changes[i]
		r, n := c.position()
		if r != c.Revision {
			v.add(WatchOrder, "%s: event %s claims revision %d", w.Name, c.ID, c.Revision)
			return false
		}
		if r < revision || r == revision && n <= number {
			v.add(WatchOrder, "%s: event %s (%s) is at position %d, after revision %d", w.Name, c.ID, c.Item, i, revision)
			return false
		}
		revision, number = r, n
	}
	return true
}

// compare checks a watch against the log, over the revisions that both cover.
func (l *changeLog) compare(v *Verdict, w *Watch) {
	upTo := min(l.last, w.completeThrough())
	got := w.Changes
	for i := range l.changes {
		want := &l.changes[i]
		if want.Revision <= w.After || want.Revision > upTo || !strings.HasPrefix(want.Key, w.Prefix) {
			continue
		}
		if len(got) == 0 || got[0].Revision != want.Revision || got[0].Item != want.Item {
			delivered := "nothing"
			if len(got) > 0 {
				delivered = got[0].ID + " " + got[0].Item.String()
			}
			v.add(WatchOrder, "%s delivered %s where another watch has %s %s", w.Name, delivered, want.ID, want.Item)
			return
		}
		got = got[1:]
	}
	if len(got) > 0 && got[0].Revision <= upTo {
		v.add(WatchOrder, "%s delivered %s %s, which no other watch has", w.Name, got[0].ID, got[0].Item)
	}
}

// at returns the state of a key at a revision, and the change that produced it.
func (l *changeLog) at(key string, revision uint64) (Item, *Change) {
	history := l.byKey[key]
	i, _ := slices.BinarySearchFunc(history, revision+1, func(c *Change, r uint64) int { return cmp.Compare(c.Revision, r) })
	if i == 0 {
		return Item{Key: key, Deleted: true}, nil
	}
	return history[i-1].Item, history[i-1]
}

// countPrefix returns the number of keys with the prefix at a revision.
func (l *changeLog) countPrefix(prefix string, revision uint64) int {
	count := 0
	for key := range l.byKey {
		if !strings.HasPrefix(key, prefix) {
			continue
		}
		if i, _ := l.at(key, revision); !i.Deleted {
			count++
		}
	}
	return count
}

// checkWrites checks the log against the responses that clients got. Every acknowledged
// write must appear at its revision, no write may appear twice, and no refused write may
// appear at all.
func (l *changeLog) checkWrites(v *Verdict, ops []Op, locks []Lock) {
	for i := range ops {
		o := &ops[i]
		if o.Outcome == Done && o.writes() && !o.Failed && o.Revision <= l.last {
			l.checkKept(v, o)
		}
	}
	recorded := func(key string) bool {
		return !slices.ContainsFunc(locks, func(l Lock) bool { return strings.HasPrefix(key, l.Prefix) })
	}
	l.checkOnce(v, ops, recorded)
	l.checkDeletions(v, ops, recorded)
}

func (l *changeLog) checkKept(v *Verdict, o *Op) {
	if o.Prefix != "" {
		if left := l.countPrefix(o.Prefix, o.Revision); left > 0 {
			v.add(Lost, "%s was acknowledged, and %d keys are left", o.describe(), left)
		}
		return
	}
	for _, want := range o.Writes {
		got, by := l.at(want.Key, o.Revision)
		if got.Value != want.Value || got.Deleted != want.Deleted || by == nil || by.Revision != o.Revision {
			v.add(Lost, "%s was acknowledged, and revision %d has %s", o.describe(), o.Revision, got)
			return
		}
	}
}

func (l *changeLog) checkOnce(v *Verdict, ops []Op, recorded func(key string) bool) {
	writer := make(map[string]*Op)
	for i := range ops {
		for _, w := range ops[i].Writes {
			if !w.Deleted {
				writer[w.Value] = &ops[i]
			}
		}
	}
	first := make(map[string]*Change)
	for i := range l.changes {
		c := &l.changes[i]
		if c.Deleted || !recorded(c.Key) {
			continue
		}
		o := writer[c.Value]
		switch before := first[c.Value]; {
		case o == nil:
			v.add(Once, "revision %d has %s, which no client wrote", c.Revision, c.Item)
		case before != nil && (before.Key == c.Key || before.Revision != c.Revision):
			v.add(Once, "%s was applied at revision %d and again at %d", o.describe(), before.Revision, c.Revision)
		case o.Outcome == Refused || o.Failed:
			v.add(Once, "%s was reported as not applied, but revision %d has it", o.describe(), c.Revision)
		}
		first[c.Value] = c
	}
}

// checkDeletions looks for deletions that were never requested or were applied twice. Each
// must match an acknowledged call at its revision, a call with an unknown outcome, or an
// expired lease.
func (l *changeLog) checkDeletions(v *Verdict, ops []Op, recorded func(key string) bool) {
	type deletion struct {
		key      string
		revision uint64
	}
	acknowledged := make(map[deletion]bool)
	unknown := make(map[string]int)
	var ranges []*Op
	for i := range ops {
		o := &ops[i]
		for _, w := range o.Writes {
			switch {
			case !w.Deleted || o.Failed || o.Outcome == Refused:
			case o.Prefix != "":
				ranges = append(ranges, o)
			case o.Outcome == Done:
				acknowledged[deletion{w.Key, o.Revision}] = true
			default:
				unknown[w.Key]++
			}
		}
	}
	for key, history := range l.byKey {
		if !recorded(key) {
			continue
		}
		for i, c := range history {
			if !c.Deleted || acknowledged[deletion{key, c.Revision}] || i > 0 && history[i-1].Leased || inRange(ranges, c) {
				continue
			}
			if unknown[key]--; unknown[key] < 0 {
				v.add(Once, "revision %d deletes %s, which no client requested, or which was already applied", c.Revision, key)
			}
		}
	}
}

func inRange(ranges []*Op, c *Change) bool {
	return slices.ContainsFunc(ranges, func(o *Op) bool {
		return strings.HasPrefix(c.Key, o.Prefix) && (o.Outcome == Unknown || o.Revision == c.Revision)
	})
}

// checkReads checks every read, however stale, against the state at its revision.
func (l *changeLog) checkReads(v *Verdict, ops []Op) {
	for i := range ops {
		o := &ops[i]
		if o.Outcome != Done || o.writes() || o.Revision > l.last {
			continue
		}
		for _, got := range o.Reads {
			if want, _ := l.at(got.Key, o.Revision); got.Value != want.Value || got.Deleted != want.Deleted {
				v.add(TrueRead, "%s, and revision %d has %s", o.describe(), o.Revision, want)
				break
			}
		}
		if o.Prefix != "" {
			if want := l.countPrefix(o.Prefix, o.Revision); want != len(o.Reads) {
				v.add(TrueRead, "%s found %d keys, and revision %d has %d", o.describe(), len(o.Reads), o.Revision, want)
			}
		}
	}
}

// number returns the number before the '#' in a value.
func number(value string) int {
	text, _, _ := strings.Cut(value, "#")
	n, _ := strconv.Atoi(text)
	return n
}

// checkSums adds up the keys of each prefix at every revision that changes one.
func (l *changeLog) checkSums(v *Verdict, sums map[string]int) {
	for prefix, want := range sums {
		now, sum, changed := make(map[string]int), 0, false
		for i := range l.changes {
			c := &l.changes[i]
			if strings.HasPrefix(c.Key, prefix) {
				sum -= now[c.Key]
				delete(now, c.Key)
				if !c.Deleted {
					now[c.Key] = number(c.Value)
					sum += now[c.Key]
				}
				changed = true
			}
			if i+1 < len(l.changes) && l.changes[i+1].Revision == c.Revision {
				continue
			}
			if changed && len(now) > 0 && sum != want && c.Revision <= l.last {
				v.add(Total, "at revision %d the keys under %s add up to %d, not to %d", c.Revision, prefix, sum, want)
				break
			}
			changed = false
		}
	}
}

// checkLocks checks that only the holder of a lock wrote the key that it guards.
func (l *changeLog) checkLocks(v *Verdict, locks []Lock) {
	for _, lock := range locks {
		newest := uint64(0)
		waiters := make(map[string]uint64) // the create revision of each key
		for _, c := range l.changes {
			switch {
			case strings.HasPrefix(c.Key, lock.Prefix) && c.Deleted:
				delete(waiters, c.Key)
			case strings.HasPrefix(c.Key, lock.Prefix):
				if waiters[c.Key] == 0 {
					waiters[c.Key] = c.Revision
				}
			case c.Key == lock.Guarded && !c.Deleted:
				token := uint64(number(c.Value))
				if token < newest {
					v.add(Exclusive, "%s was written with token %d at revision %d, after token %d", lock.Guarded, token, c.Revision, newest)
				}
				newest = max(newest, token)
				if holder := oldest(waiters); holder != token {
					v.add(Exclusive, "%s was written with token %d at revision %d, when %d held the lock", lock.Guarded, token, c.Revision, holder)
				}
			}
		}
	}
}

// oldest returns the lowest revision, or 0 if there are none.
func oldest(created map[string]uint64) uint64 {
	if len(created) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(created)))
}

// checkLeases looks for keys that were deleted before their lease could expire. A change
// always happens before its watch event arrives.
func (h *History) checkLeases(v *Verdict) {
	leases := make(map[string]*Lease)
	for i := range h.Leases {
		leases[h.Leases[i].Key] = &h.Leases[i]
	}
	for _, w := range h.Watches {
		for _, c := range w.Changes {
			l := leases[c.Key]
			if l != nil && c.Deleted && c.At < l.Until {
				v.add(LeaseEarly, "%s reported at %v that %s was deleted, but its lease %s was valid until %v", w.Name, c.At, c.Key, l.ID, l.Until)
			}
		}
	}
}
