package fsm

import (
	"maps"
	"slices"

	"pgregory.net/rapid"
)

// checkInside checks the internal invariants of a state.
func checkInside(t rapid.TB, s *State) {
	t.Helper()
	var sum, listed uint64
	for i, order := range append(slices.Clone(s.space.live), s.space.dead) {
		live := i < len(s.space.live)
		for at := range checkOrdered(t, order) {
			rec := s.space.entry(at).rec
			if found, ok := s.find([]byte(rec.key())); !ok || found != at {
				t.Fatalf("%q is listed, but not found", rec.key())
			}
			if rec.live() != live {
				t.Fatalf("%q is listed with the wrong ones: it is live: %v", rec.key(), rec.live())
			}
			if listed++; live {
				sum += rec.sum()
			} else if !s.remembered(at) {
				t.Fatalf("%q is an unneeded tombstone", rec.key())
			}
		}
	}
	if live := listed - uint64(s.space.dead.root.keys); s.keys != live {
		t.Fatalf("%d keys are counted, but %d are there", s.keys, live)
	}
	for _, b := range slices.Concat(s.dropped, s.history.bulks) {
		for at := range checkBulk(t, s, b) {
			if listed++; !b.done {
				sum += s.space.entry(at).rec.sum()
			}
		}
	}
	if s.sum != sum {
		t.Fatalf("the sum is %x, but %x is there", s.sum, sum)
	}
	if used := uint64(s.space.entries.used) - uint64(s.space.entries.vacant); used != listed {
		t.Fatalf("%d entries are in use, but %d are listed", used, listed)
	}
	checkLog(t, s)
}

// checkBulk returns the entries of a bulk, which must be unchanged.
func checkBulk(t rapid.TB, s *State, b *bulk) (slots map[slot]bool) {
	t.Helper()
	slots = map[slot]bool{}
	for _, order := range b.trees {
		maps.Copy(slots, checkOrdered(t, order))
	}
	for at := range slots {
		rec := s.space.entry(at).rec
		if !rec.live() || !b.Contains(rec.key()) || rec.mod() > b.revision {
			t.Fatalf("revision %d deleted %q, which is %+v", b.revision, rec.key(), rec.fields())
		}
		if found, ok := s.find([]byte(rec.key())); ok && found == at {
			t.Fatalf("%q is found, but revision %d deleted it", rec.key(), b.revision)
		}
		if found, ok := s.space.table.find(s.space.table.hash([]byte(rec.key())), []byte(rec.key())); b.done && ok && found == at {
			t.Fatalf("the hash table still has %q, which revision %d deleted", rec.key(), b.revision)
		}
	}
	return slots
}

// checkOrdered returns the slots of a tree, whose order and sums must be right.
func checkOrdered(t rapid.TB, o *indexTree) (slots map[slot]bool) {
	t.Helper()
	slots = map[slot]bool{}
	last, size := "", uint64(0)
	o.ascend("", func(at slot) bool {
		key := o.entries.key(at)
		if len(slots) > 0 && key <= last {
			t.Fatalf("%q is listed behind %q", key, last)
		}
		if found, ok := o.find(key); !ok || found != at || o.nth(len(slots)) != at || o.below(key) != len(slots) {
			t.Fatalf("%q is listed as key %d, but is not found there", key, len(slots))
		}
		last, slots[at] = key, true
		size += o.size(at)
		return true
	})
	if o.root.keys != len(slots) || o.root.bytes != size {
		t.Fatalf("%d keys of %d bytes are counted, but %d of %d are listed", o.root.keys, o.root.bytes, len(slots), size)
	}
	checkSums(t, o.root)
	return slots
}

func checkSums(t rapid.TB, b *branch) (levels int) {
	t.Helper()
	want := branch{branches: b.branches, leaves: b.leaves}
	want.count()
	if want.keys != b.keys || want.bytes != b.bytes || len(b.low) != len(b.branches)+len(b.leaves) {
		t.Fatalf("a branch counts %d keys of %d bytes, but has %d of %d", b.keys, b.bytes, want.keys, want.bytes)
	}
	for i, under := range b.branches {
		below := checkSums(t, under)
		if i > 0 && below != levels || len(under.low) == 0 {
			t.Fatalf("a branch has %d and %d levels below it, or an empty branch", levels, below)
		}
		levels = below
	}
	return levels + 1
}

func (s *State) remembered(at slot) bool {
	return s.space.entry(at).last >= s.history.first || slices.ContainsFunc(s.pins, func(p *pin) bool {
		_, kept := p.saved[at]
		return kept
	}) || slices.ContainsFunc(s.kept.all, func(r *keptRevision) bool {
		_, kept := r.saved[at]
		return kept
	}) || slices.ContainsFunc(s.kept.ended, func(slots []slot) bool { return slices.Contains(slots, at) })
}

// checkLog walks back from each key's newest change to its first.
func checkLog(t rapid.TB, s *State) {
	t.Helper()
	h := &s.history
	if h.first > h.floor || h.floor > h.next || h.oldest > s.revision || (h.floor == h.next) != (h.oldest == s.revision) {
		t.Fatalf("the log goes from %d and %d to %d, the oldest of %d revisions is %d", h.first, h.floor, h.next, s.revision, h.oldest)
	}
	revision, newest := h.oldest, map[slot]uint64{}
	for n := h.first; n < h.next; n++ {
		c := h.change(n)
		if n >= h.floor && c.revision != revision && c.revision != revision+1 || (c.revision > h.oldest) != (n >= h.floor) {
			t.Fatalf("change %d is of revision %d, behind %d", n, c.revision, revision)
		}
		revision = max(revision, c.revision)
		if c.rec.empty() {
			if b := h.bulk(n); b.number != n || b.revision != c.revision {
				t.Fatalf("change %d of revision %d is the deletion %+v", n, c.revision, b)
			}
			continue
		}
		if last := newest[c.at]; last > 0 && (n-uint64(c.back) != last || !h.change(last).deleted && h.change(last).rec.data != c.old.data) {
			t.Fatalf("change %d follows %d of %q, not %d", n, n-uint64(c.back), c.rec.key(), last)
		}
		newest[c.at] = n
	}
	for at, n := range newest {
		if e := s.space.entry(at); e.last != n || e.rec.data != h.change(n).rec.data {
			t.Fatalf("change %d is the newest of %q, but its entry has %d", n, e.rec.key(), e.last)
		}
	}
}
