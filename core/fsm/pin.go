package fsm

import (
	"cmp"
	"slices"
)

// pin preserves what a snapshot writes: the state at the oldest revision that was readable when the
// snapshot was taken, and the changes from there up to that moment.
//
// The changes are a copy of the history's block list. Their base state is derived by undoing the
// history from the current state. When a change is dropped from the history, the pin saves the
// version that the key had before its first dropped change.
type pin struct {
	history history
	saved   map[slot]record
	slots   []slot // the keys of saved

	taken    uint64 // the state's revision at that moment
	outlived uint64 // bytes of the versions that the history dropped while the pin needed them

	// A draining pin has one reader, which reads it once. It needs no base version of the keys below
	// passed, and none at all after passedAll. The reader changes the pin under the state's read lock.
	draining, passedAll bool
	passed              string
}

func (s *State) pin() *pin { return s.pinFrom(s.history.floor) }

// pinFrom pins the state before the change floor, which the history must hold or add next.
func (s *State) pinFrom(floor uint64) *pin {
	p := &pin{history: s.history.from(floor), taken: s.revision}
	s.pins = append(s.pins, p)
	return p
}

// listedBefore returns all trees with keys that existed before the change floor, which must be
// pinned or kept.
func (s *State) listedBefore(floor uint64) forest {
	all := append(slices.Clone(s.space.live), s.space.dead)
	for _, bulks := range [][]*bulk{s.dropped, s.history.bulks} {
		for _, b := range bulks {
			if b.number >= floor {
				all = append(all, b.trees...)
			}
		}
	}
	return all
}

// drop is called for a change that the history drops. b is its bulk, if it has one.
func (p *pin) drop(n uint64, c *change, b *bulk) {
	switch {
	case n < p.history.floor:
	case b != nil:
		p.outlived += b.bytes
	default:
		saved := !p.passedAll && c.rec.key() >= p.passed && p.save(n, c)
		if saved || !c.old.empty() && p.hasChangesOf(c.old.mod()) {
			p.outlived += uint64(c.old.size())
		}
	}
}

func (p *pin) hasChangesOf(revision uint64) bool {
	return p.history.oldest < revision && revision <= p.taken
}

// pass frees the base versions of the slots that the reader of a draining pin has read. It continues at
// the key next, unless that is empty.
func (p *pin) pass(read []slot, next string) {
	p.passed, p.passedAll = next, next == ""
	for _, at := range read {
		if !p.saved[at].empty() {
			p.saved[at] = record{} // unpin still has to collect the entry
		}
	}
}

// A pin is urgent once it has kept urgentBytes alive, plus 1/urgentShare of the state.
const urgentBytes, urgentShare = 8 << 20, 32

// urgent implements [Snapshot.Urgent]. The pin of a replaced state keeps all of that alive.
func (s *State) urgent(p *pin) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.successor != nil || p.outlived > urgentBytes+s.size/urgentShare
}

// save is called for a change that is about to be dropped, and reports whether it saved the previous
// version.
func (p *pin) save(n uint64, c *change) bool {
	if n < p.history.floor {
		return false
	}
	if _, saved := p.saved[c.at]; saved {
		return false
	}
	if p.saved == nil {
		p.saved = map[slot]record{}
	}
	p.saved[c.at] = c.old
	p.slots = append(p.slots, c.at)
	return true
}

// pinned returns the version of an entry in p's base state.
func (s *State) pinned(p *pin, at slot) (rec record, live bool) {
	rec, saved := p.saved[at]
	if !saved {
		rec = s.before(at, p.history.floor)
	}
	return rec, !rec.empty() && rec.live()
}

// before returns an entry's version before the change floor. The history must hold all its changes
// since then.
func (s *State) before(at slot, floor uint64) record {
	rec, _ := s.history.undo(s.space.entry(at), max(s.history.first, floor), 0)
	return rec
}

// drop removes the first change, and anything that only it kept alive.
func (s *State) drop() {
	n := s.history.first
	c := s.history.change(n)
	var b *bulk
	if c.rec.empty() {
		b = s.history.bulks[0]
	}
	for _, p := range s.pins {
		p.drop(n, c, b)
	}
	s.kept.drop(n, c, b)
	s.history.drop()
	if b != nil {
		s.dropped = append(s.dropped, b)
		s.history.bulks = slices.Delete(slices.Clone(s.history.bulks), 0, 1) // readers may hold the old slice
	} else if c.deleted {
		s.collect(c.at)
	}
}

// collect removes an entry if it is a tombstone that is no longer needed.
func (s *State) collect(at slot) {
	e := s.space.entry(at)
	if e.rec.empty() || e.rec.live() || e.last >= s.history.first {
		return
	}
	for _, p := range s.pins {
		if _, saved := p.saved[at]; saved {
			return
		}
	}
	for _, r := range s.kept.all {
		if _, saved := r.saved[at]; saved {
			return
		}
	}
	s.space.remove(at)
}

// releaseChunk bounds how many entries are examined while holding the lock.
const releaseChunk = 256

// unpin releases p and the entries that only p needed, without holding the lock for long.
func (s *State) unpin(p *pin) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins = slices.DeleteFunc(s.pins, func(other *pin) bool { return other == p })
	for chunk := range slices.Chunk(p.slots, releaseChunk) {
		for _, at := range chunk {
			s.collect(at)
		}
		s.mu.Unlock()
		s.mu.Lock()
	}
	for s.freeDropped(sweepChunk) == 0 {
		s.mu.Unlock()
		s.mu.Lock()
	}
}

const (
	// KeptBytes bounds the memory used, in addition to the history, to keep revisions for listings.
	KeptBytes = 256 << 20
	// maxKeptCompacted bounds the kept revisions that are already compacted, because reading a page
	// searches every later one.
	maxKeptCompacted = 64
	// maxKept bounds the number of kept revisions.
	maxKept = 1024
	// keptKeyBytes is the overhead counted for a kept key.
	keptKeyBytes = 64
)

// keptRevision is a revision that can still be listed after it is compacted. Like a pin, it holds
// each key's version from before its first later change, but only for changes up to the next kept
// revision, which holds the rest. The cost of a write is thus independent of the number of kept
// revisions.
type keptRevision struct {
	pin
	revision uint64
	released bool   // earlier revisions need its data until that is merged into them
	bytes    uint64 // memory used
	pages    int    // pages read
	used     uint64 // value of kept.pages at the last read
}

// keptRevisions holds the kept revisions in ascending order. The first is never a released one.
type keptRevisions struct {
	all      []*keptRevision
	bytes    uint64
	maxBytes uint64
	pages    uint64   // total pages read
	ended    [][]slot // slots whose entries may no longer be needed
}

// find returns where a revision is, or would be.
func (k *keptRevisions) find(revision uint64) (at int, found bool) {
	return slices.BinarySearchFunc(k.all, revision, func(r *keptRevision, revision uint64) int { return cmp.Compare(r.revision, revision) })
}

// Keep keeps a revision readable by [State.List] until it is released, regardless of compaction,
// and returns that revision; 0 means the newest. Call it again for each page. If too many revisions
// are kept, it evicts the least recently used, preferring those of which only one page was read. If
// they use too much memory, the oldest is evicted. Kept revisions are local to a replica. The error
// is [ErrFutureRevision] or a *[CompactedError].
func (s *State) Keep(revision uint64) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := &s.kept
	if revision == 0 {
		revision = s.revision
	}
	at, found := k.find(revision)
	if !found || k.all[at].released {
		if _, err := s.readable(revision); err != nil {
			return 0, err
		}
	}
	if !found {
		k.all = slices.Insert(k.all, at, &keptRevision{history: history{floor: s.history.after(revision)}, revision: revision})
	}
	r := k.all[at]
	k.pages++
	r.pages++
	r.used, r.released = k.pages, false
	k.limit(len(k.all), maxKept)
	return revision, nil
}

// Release undoes Keep.
func (s *State) Release(revision uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, found := s.kept.find(revision); found {
		s.kept.release(at)
	}
}

func (k *keptRevisions) release(at int) {
	k.all[at].released = true
	for len(k.all) > 0 && k.all[0].released {
		k.bytes -= k.all[0].bytes
		k.ended = append(k.ended, k.all[0].slots)
		k.all = slices.Delete(k.all, 0, 1)
	}
}

// limit releases the least useful of the first n revisions, if more than upper of them are kept.
func (k *keptRevisions) limit(n, upper int) {
	if n <= upper {
		return
	}
	least, count := -1, 0
	for i, r := range k.all[:n] {
		if r.released {
			continue
		}
		if count++; least < 0 {
			least = i
			continue
		}
		once, other := r.pages == 1, k.all[least].pages == 1
		if once && !other || once == other && r.used < k.all[least].used {
			least = i
		}
	}
	if count > upper {
		k.release(least)
	}
}

// drop is called for a change that the history drops. b is its bulk, if it has one.
func (k *keptRevisions) drop(n uint64, c *change, b *bulk) {
	behind := len(k.all)
	for behind > 0 && k.all[behind-1].history.floor > n {
		behind--
	}
	if behind == 0 {
		return
	}
	r, size := k.all[behind-1], uint64(0)
	if b != nil {
		size = uint64(b.keys)*keptKeyBytes + b.bytes
	} else if r.save(n, c) {
		size = keptKeyBytes + uint64(c.old.size())
	}
	r.bytes += size
	k.bytes += size
	for len(k.all) > 0 && k.bytes > k.maxBytes {
		k.release(0)
	}
	k.limit(min(behind, len(k.all)), maxKeptCompacted)
}

// merge moves the data of released revisions to their predecessors, within a budget.
func (k *keptRevisions) merge(budget int) (left int) {
	for i := 1; i < len(k.all) && budget > 0; {
		r, before := k.all[i], k.all[i-1]
		if !r.released {
			i++
			continue
		}
		for ; budget > 0 && len(r.slots) > 0; budget-- {
			last := len(r.slots) - 1
			at := r.slots[last]
			size := keptKeyBytes + uint64(r.saved[at].size())
			r.bytes -= size
			if before.save(before.history.floor, &change{at: at, old: r.saved[at]}) {
				before.bytes += size
			} else {
				k.bytes -= size
			}
			delete(r.saved, at)
			r.slots = r.slots[:last]
		}
		if len(r.slots) == 0 {
			before.bytes += r.bytes // of bulks
			k.all = slices.Delete(k.all, i, i+1)
		}
	}
	return budget
}

// listable is readable for listings. If the revision is compacted but kept, it also returns the
// kept revisions from that one on.
func (s *State) listable(revision uint64) (uint64, []*keptRevision, error) {
	if revision != 0 && revision < s.history.earliest() {
		if at, found := s.kept.find(revision); found && !s.kept.all[at].released {
			return revision, s.kept.all[at:], nil
		}
	}
	revision, err := s.readable(revision)
	return revision, nil, err
}

// keptVersion returns an entry's version at the first of the given kept revisions.
func (s *State) keptVersion(from []*keptRevision, at slot) (rec record, live bool) {
	for _, r := range from {
		if rec, saved := r.saved[at]; saved {
			return rec, !rec.empty() && rec.live()
		}
	}
	rec = s.before(at, from[0].history.floor)
	return rec, !rec.empty() && rec.live()
}
