package fsm

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

const (
	// editBytes is the overhead counted for an edit, in addition to its versions and its note.
	editBytes = 96
	// maxJournaledDeletes is how many keys the journal takes from the range deletions of one entry.
	// Larger deletions must not cost time for each key.
	maxJournaledDeletes = 10_000
	// keyGroups is the number of groups for which the journal tracks lost deletions.
	keyGroups = 256
)

// class ranks a change by how many versions its key gets. The journal evicts in this order.
type class uint8

const (
	classBusy      class = iota // 64 or more versions a day
	classCreated                // the key's first version, which it or its next change also holds
	classFrequent               // 16 or more a day
	classTransient              // the deletion of a key that was created within a day
	classRegular                // 4 or more a day
	classDaily                  // 1 or more a day
	classRare                   // fewer, or the key had not changed for a day
	classes
)

// journal keeps changes beyond the history, within a fixed number of bytes. Each class is a queue,
// so a write costs one append and no lookup. Reads search the journal without the lock.
//
// A key can have gaps, so an edit holds both of its versions.
type journal struct {
	classes [classes]editQueue
	bytes   uint64
	sum     uint64
	// lost holds the revision of the newest deletion that the journal lacks, for each group of keys.
	// For earlier revisions, it is not certain which keys of the group existed.
	lost      [keyGroups]uint64
	leaseEnds leaseEnds
}

type editQueue struct {
	queue[edit]
	bytes  uint64
	popped uint64 // bytes since the last release

	kubernetes int // edits of Kubernetes' objects; compactions skip a queue without any

	evicted int        // number of the first edit, for the index
	index   *editIndex // shared with views; nil until the first edit
}

// after returns the position of the first edit after a revision.
func (q *editQueue) after(revision uint64) int {
	return q.search(func(e *edit) bool { return e.revision > revision })
}

// edit is a change in the journal.
type edit struct {
	stamp
	before, after record // live versions; empty if the key did not exist
	// ends means that the key was deleted or got a lease, so the journal has no later edit of it.
	ends bool
}

func (e *edit) key() string {
	if e.after.empty() {
		return e.before.key()
	}
	return e.after.key()
}

// erased returns a deletion that only proves since when the key existed. Its version is never the answer
// about a moment before the edit, because it has the edit's revision.
func (e *edit) erased() edit {
	return edit{stamp: e.stamp, before: plainRecord(bytesOf(e.key()), fields{create: e.before.create(), mod: e.revision}), ends: true}
}

func (e *edit) isErased() bool { return !e.before.empty() && e.before.fields().version == 0 }

func (e *edit) bytes() uint64 {
	return editBytes + uint64(e.before.size()+e.after.size()) + e.note.bytes()
}

// hash leaves out the contents of the versions. The checksum covered them while they were in the
// history.
func (e *edit) hash(c class) uint64 {
	return mix(e.stamp.hash()+uint64(c), uint64(e.before.size())<<32|uint64(e.after.size()))
}

// journalLast adds the newest change of the history to the journal.
func (s *State) journalLast() {
	if !s.since(version8) {
		return
	}
	if c := s.history.change(s.history.next - 1); c.deleted {
		s.journalChange(c.old, record{}, c.revision)
	} else {
		s.journalChange(c.old, c.rec, c.revision)
	}
}

// journalRange adds the deletion of a range with n keys to the journal, before they are deleted.
func (s *State) journalRange(r Range, n int, revision uint64) {
	switch {
	case !s.since(version8):
	case s.journaled+n > maxJournaledDeletes:
		lost := s.journal.groupsOf(r)
		for i := range lost {
			lost[i] = revision
		}
	default:
		s.journaled += n
		s.eachLive(r, func(rec record) bool {
			s.journalChange(rec, record{}, revision)
			return true
		})
	}
}

// journalChange leaves out a key with a lease, because a revert does too.
func (s *State) journalChange(before, after record, revision uint64) {
	e, c := edit{stamp{revision, s.clock.now, s.note}, before, after, !after.permanent()}, classCreated
	if !before.empty() {
		f := before.fields()
		if f.lease != 0 && e.ends {
			if after.empty() {
				s.leaseEnded(1, func(int) string { return before.key() }, revision)
			}
			return
		}
		c = s.clock.classify(&f, after.empty())
	} else if e.ends {
		return
	}
	s.journal.add(c, &e)
	s.journal.evict(s.cluster.limits.journalBytes)
}

// permanent reports whether r is a version without a lease.
func (r record) permanent() bool { return !r.empty() && r.fields().lease == 0 }

// classify returns the class of a change that replaces or deletes a version.
func (c *clock) classify(old *fields, deleted bool) class {
	perDay := old.version
	switch {
	case old.mod <= c.dayAgo:
		return classRare
	case old.create <= c.dayAgo:
		perDay /= uint64(max(1, (c.now-c.markedTime(old.create))/day))
	case deleted:
		return classTransient
	}
	switch {
	case perDay >= 64:
		return classBusy
	case perDay >= 16:
		return classFrequent
	case perDay >= 4:
		return classRegular
	case perDay >= 1:
		return classDaily
	}
	return classRare
}

func (j *journal) add(c class, e *edit) {
	q, size := &j.classes[c], e.bytes()
	if q.index == nil {
		q.index = new(editIndex)
	}
	q.push(*e)
	if e.ofKubernetes() {
		q.kubernetes++
	}
	q.bytes += size
	j.bytes += size
	j.sum += e.hash(c)
}

// evict drops the oldest edits of the first classes until the journal fits in a budget. A class
// keeps a sixteenth, so that each has some recent edits. The first two get no more than an eighth:
// they would fill any budget, and make every snapshot larger.
func (j *journal) evict(budget uint64) {
	for c := range classFrequent {
		for j.classes[c].bytes > budget/8 {
			j.pop(c)
		}
	}
	for c := class(0); j.bytes > budget; {
		if j.classes[c].bytes > budget/16 {
			j.pop(c)
		} else {
			c++
		}
	}
}

func (j *journal) pop(c class) {
	const releaseAfter = 256 << 10
	q := &j.classes[c]
	q.popped += j.discount(c, q.at(0))
	q.evicted++
	if q.pop(); q.popped > releaseAfter {
		q.release()
		q.popped = 0
	}
}

// discount accounts for the loss of an edit, and returns its size.
func (j *journal) discount(c class, e *edit) uint64 {
	if e.ends {
		lost := &j.lost[groupOf(e.key())]
		*lost = max(*lost, e.revision)
	}
	return j.subtract(c, e)
}

// subtract takes an edit out of the totals, and returns its size.
func (j *journal) subtract(c class, e *edit) uint64 {
	q, size := &j.classes[c], e.bytes()
	if e.ofKubernetes() {
		q.kubernetes--
	}
	q.bytes -= size
	j.bytes -= size
	j.sum -= e.hash(c)
	return size
}

// erase removes the versions of the selected edits. A deletion stays without its version, because its loss
// would cast doubt on the other keys of its group.
func (j *journal) erase(selected func(*edit) bool) {
	for c := range classes {
		q := &j.classes[c]
		all, first := q.queue, 0
		for first < all.len && !selected(all.at(first)) {
			first++
		}
		if first == all.len {
			continue
		}
		q.queue, q.index = queue[edit]{}, new(editIndex)
		for i := range all.len {
			e := all.at(i)
			if i < first || !selected(e) {
				q.push(*e)
			} else if j.subtract(c, e); e.ends {
				j.add(c, new(e.erased()))
			}
		}
	}
}

// remove removes the edits of a range, and calls removed for each.
func (j *journal) remove(r Range, removed func(*edit)) {
	for c := range classes {
		all := j.classes[c].queue
		j.classes[c].queue, j.classes[c].index = queue[edit]{}, new(editIndex)
		for i := range all.len {
			if e := all.at(i); r.Contains(e.key()) {
				j.discount(c, e)
				removed(e)
			} else {
				j.classes[c].push(*e)
			}
		}
	}
}

// directory returns a key up to its first slash, not counting a leading one. It is empty if there
// is none.
func directory(key string) string {
	if i := strings.IndexByte(key[min(1, len(key)):], '/'); i >= 0 {
		return key[:i+2]
	}
	return ""
}

// groupOf groups keys by directory, so that the deletions of a queue do not cast doubt on the
// history of the configuration next to it.
func groupOf(key string) uint64 { return xxhash.Sum64String(directory(key)) % keyGroups }

// groupsOf returns the part of lost that covers a range.
func (j *journal) groupsOf(r Range) []uint64 {
	if dir := directory(r.From); r.IsSingle() || dir != "" && r.To != "" && r.To <= Prefix(dir).To {
		g := groupOf(r.From)
		return j.lost[g : g+1]
	}
	return j.lost[:]
}

// forgot reports whether the journal may lack a deletion of a key after a revision.
func (j *journal) forgot(key string, after uint64) bool {
	return j.lost[groupOf(key)] > after || j.leaseEnds.after(Single(key), after)
}

// narrow shortens the pause around a time to the nearest edits.
func (j *journal) narrow(p pause, t int64) pause {
	for c := range classes {
		q := &j.classes[c]
		i := q.search(func(e *edit) bool { return e.time > t })
		if i > 0 {
			p.First, p.since = max(p.First, q.at(i-1).revision), max(p.since, q.at(i-1).time)
		}
		if i < q.len {
			p.Last, p.until = min(p.Last, q.at(i).revision-1), min(p.until, q.at(i).time)
		}
	}
	return p
}

// edits returns the selected edits with revisions in (after, upTo], in no particular order. They
// include at least the newest n, and all others of the same revisions. Only edits in r may be selected.
func (j *journal) edits(r Range, after, upTo uint64, n int, selected func(*edit) bool) (found []*edit) {
	for c := range classes {
		q, before := &j.classes[c], len(found)
		for i := range q.index.search(q, r, q.after(after), q.after(upTo), true) {
			e := q.at(i)
			if len(found)-before >= n && e.revision < found[len(found)-1].revision {
				break
			}
			if selected(e) {
				found = append(found, e)
			}
		}
	}
	return found
}

func (j *journal) checksum() uint64 {
	sum := j.sum
	for _, revision := range j.lost {
		sum += mix(sum, revision)
	}
	return sum + j.leaseEnds.checksum()
}

// view returns a copy for reading without the lock.
func (j *journal) view() journal {
	v := j.viewAfter(0)
	v.leaseEnds = slices.Clone(j.leaseEnds)
	return v
}

// viewAfter is like view, but has only the edits after a revision, and no lease ends.
func (j *journal) viewAfter(revision uint64) journal {
	v := *j
	for c := range classes {
		q, i := &v.classes[c], j.classes[c].after(revision)
		q.queue, q.evicted = q.viewFrom(i), q.evicted+i
	}
	v.leaseEnds = nil
	return v
}

// JournalSize returns the bytes that count toward the journal's budget.
func (s *State) JournalSize() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.journal.bytes
}
