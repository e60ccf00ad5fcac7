package fsm

import (
	"cmp"
	"slices"
)

// pin keeps what a snapshot writes: the state at the oldest revision that could
// be read when it was taken, and the changes from then until it was taken.
//
// The changes are a copy of the log's directory. The state that they start from
// is the present one with the log undone, as long as the log has all changes
// since; what a key was before the first change that was dropped is kept here.
type pin struct {
	history history
	kept    map[slot]record
	slots   []slot // those in kept
}

func (s *State) pin() *pin {
	p := &pin{history: s.history.from(s.history.floor)}
	s.pins = append(s.pins, p)
	return p
}

// listedBefore is all trees with keys that existed before a change, which somebody must keep.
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

// keep is told of a change that is about to be dropped, and says whether it has kept the
// version before.
func (p *pin) keep(n uint64, c *change) bool {
	if n < p.history.floor {
		return false
	}
	if _, kept := p.kept[c.at]; kept {
		return false
	}
	if p.kept == nil {
		p.kept = map[slot]record{}
	}
	p.kept[c.at] = c.old
	p.slots = append(p.slots, c.at)
	return true
}

// pinned is the version that p starts from.
func (s *State) pinned(p *pin, at slot) (rec record, live bool) {
	rec, kept := p.kept[at]
	if !kept {
		rec = s.before(at, p.history.floor)
	}
	return rec, rec != "" && rec.live()
}

// before is what an entry was before a change, if the log has all of its changes since.
func (s *State) before(at slot, floor uint64) record {
	e := s.space.entry(at)
	rec := e.rec
	for n := e.last; n >= max(s.history.first, floor); {
		c := s.history.change(n)
		rec = c.old
		if c.back == 0 {
			break
		}
		n -= uint64(c.back)
	}
	return rec
}

// drop removes the first change, and with it what only it remembered.
func (s *State) drop() {
	n := s.history.first
	c := s.history.change(n)
	if c.rec == "" {
		s.history.drop()
		s.kept.drop(n, c, s.history.bulks[0])
		s.dropped = append(s.dropped, s.history.bulks[0])
		s.history.bulks = slices.Delete(slices.Clone(s.history.bulks), 0, 1) // readers have the old ones
		return
	}
	for _, p := range s.pins {
		p.keep(n, c)
	}
	s.kept.drop(n, c, nil)
	s.history.drop()
	if c.deleted {
		s.collect(c.at)
	}
}

// collect removes an entry if it is a tombstone which nobody needs.
func (s *State) collect(at slot) {
	e := s.space.entry(at)
	if e.rec == "" || e.rec.live() || e.last >= s.history.first {
		return
	}
	for _, p := range s.pins {
		if _, kept := p.kept[at]; kept {
			return
		}
	}
	for _, r := range s.kept.all {
		if _, kept := r.kept[at]; kept {
			return
		}
	}
	s.space.remove(at)
}

// releaseChunk bounds how many entries are looked at under one hold of the lock.
const releaseChunk = 256

// unpin lets go of p, and of the entries that only p kept, without holding the
// lock for long.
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
	// KeptBytes bounds what revisions are kept with for listings, beside the history.
	KeptBytes = 256 << 20
	// maxKeptCompacted bounds those that the history has lost: a page is looked up in what each
	// later one has.
	maxKeptCompacted = 64
	// maxKept bounds all.
	maxKept = 1024
	// keptKeyBytes is what a key counts beside its record.
	keptKeyBytes = 64
)

// keptRevision is a revision that can be listed after the history has lost it. It has what
// keys were before their first change since, as a pin has, but only of the changes up to the
// next one that is kept: the others are there. So a write costs the same, however many are.
type keptRevision struct {
	pin
	revision uint64
	released bool   // it has what those before it need, until that is merged into them
	bytes    uint64 // that it takes
	pages    int    // that were read
	used     uint64 // when the last one was, in order
}

// kept are those revisions, ascending. The first is never released.
type kept struct {
	all      []*keptRevision
	bytes    uint64
	maxBytes uint64
	pages    uint64   // that were ever read
	ended    [][]slot // whose entries may be needed no longer
}

// find returns where a revision is, or would be.
func (k *kept) find(revision uint64) (at int, found bool) {
	return slices.BinarySearchFunc(k.all, revision, func(r *keptRevision, revision uint64) int { return cmp.Compare(r.revision, revision) })
}

// Keep lets [State.List] read at a revision until it is released, whatever the history
// keeps; 0 is the newest, and it returns which. It is called again for each page. When they
// are too many, one goes of which no second page was read, if there is any, and otherwise
// the one that was not used for longest; when they take too much, the oldest. Replicas keep
// different ones. The error is [ErrFutureRevision] or a *[CompactedError].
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
		k.all = slices.Insert(k.all, at, &keptRevision{pin: pin{history: history{floor: s.history.after(revision)}}, revision: revision})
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

func (k *kept) release(at int) {
	k.all[at].released = true
	for len(k.all) > 0 && k.all[0].released {
		k.bytes -= k.all[0].bytes
		k.ended = append(k.ended, k.all[0].slots)
		k.all = slices.Delete(k.all, 0, 1)
	}
}

// limit releases the least missed of the first n revisions, if more than most are kept.
func (k *kept) limit(n, upper int) {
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

// drop is told of a change that the history drops, with its bulk if it is one.
func (k *kept) drop(n uint64, c *change, b *bulk) {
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
	} else if r.keep(n, c) {
		size = keptKeyBytes + uint64(len(c.old))
	}
	r.bytes += size
	k.bytes += size
	for len(k.all) > 0 && k.bytes > k.maxBytes {
		k.release(0)
	}
	k.limit(min(behind, len(k.all)), maxKeptCompacted)
}

// merge moves what released revisions have to those before them, as far as a budget goes.
func (k *kept) merge(budget int) (left int) {
	for i := 1; i < len(k.all) && budget > 0; {
		r, before := k.all[i], k.all[i-1]
		if !r.released {
			i++
			continue
		}
		for ; budget > 0 && len(r.slots) > 0; budget-- {
			last := len(r.slots) - 1
			at := r.slots[last]
			size := keptKeyBytes + uint64(len(r.kept[at]))
			r.bytes -= size
			if before.keep(before.history.floor, &change{at: at, old: r.kept[at]}) {
				before.bytes += size
			} else {
				k.bytes -= size
			}
			delete(r.kept, at)
			r.slots = r.slots[:last]
		}
		if len(r.slots) == 0 {
			before.bytes += r.bytes // of bulks
			k.all = slices.Delete(k.all, i, i+1)
		}
	}
	return budget
}

// listable is readable for listings: it returns what is kept from a revision on, if the
// history has lost that.
func (s *State) listable(revision uint64) (uint64, []*keptRevision, error) {
	if revision != 0 && revision < s.history.oldest {
		if at, found := s.kept.find(revision); found && !s.kept.all[at].released {
			return revision, s.kept.all[at:], nil
		}
	}
	revision, err := s.readable(revision)
	return revision, nil, err
}

// keptVersion is what an entry was at the first of some kept revisions.
func (s *State) keptVersion(from []*keptRevision, at slot) (rec record, live bool) {
	for _, r := range from {
		if rec, kept := r.kept[at]; kept {
			return rec, rec != "" && rec.live()
		}
	}
	rec = s.before(at, from[0].history.floor)
	return rec, rec != "" && rec.live()
}
