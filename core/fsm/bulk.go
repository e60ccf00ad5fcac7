package fsm

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

const (
	// bulkKeys is from how many keys on a range is deleted in bulk.
	bulkKeys = 1024
	// An entry that has deleted as many keys one by one deletes fewer in bulk, too.
	maxSingleDeletes = 4096
	lateBulkKeys     = 32
)

// bulk is a deletion of many keys, which holds up nobody, however many there are. In
// the log it is one change. The trees that list the keys are cut, and the parts are kept
// here; the keys' entries stay what they were, so that readers of older revisions
// find them. What is left to do is done a little at a time: see [State.Sweep].
type bulk struct {
	Range           // in which it deleted all keys
	lease    uint64 // of which it deleted all keys, unless it is 0
	revision uint64
	number   uint64 // of its change
	keys     int
	bytes    uint64 // of their records
	trees    forest

	settling
}

// settling is how far a bulk is summed and its keys are out of the hash table.
type settling struct {
	done bool
	tree int    // that it is at
	from string // key in it
	// Sums for the checksums of the state and of the history: over the records that were
	// deleted, and over their changes.
	records, changes uint64
	tombstone        []byte // room for one
}

// deleteRange deletes the range's keys in their order, and counts them.
func (s *State) deleteRange(r Range, revision uint64) (deleted uint64) {
	n := s.space.live.count(r)
	switch {
	case n == 0:
		return 0
	case n >= s.bulkFrom || s.singleDeletes >= maxSingleDeletes && n >= lateBulkKeys:
		s.deleteBulk(&bulk{Range: r, revision: revision, trees: s.space.live.cut(r)})
	default:
		found, _ := s.space.live.take(r.From, n)
		for _, at := range found {
			s.deleteSlot(at, revision)
		}
		s.singleDeletes += n
	}
	return uint64(n)
}

// deleteBulk deletes the keys of b, whose trees are in no other place any more.
func (s *State) deleteBulk(b *bulk) {
	b.number = s.history.next
	for _, o := range b.trees {
		b.keys += o.root.keys
		b.bytes += o.root.bytes
	}
	n := uint64(b.keys)
	s.keys -= n
	s.size -= n*keyBytes + b.bytes
	s.unsettled = append(s.unsettled, b)
	s.history.bulks = append(s.history.bulks, b)
	s.history.add(change{revision: b.revision, deleted: true}, n*changeBytes+b.bytes, 0)
}

// find returns the slot of a key that exists, or was deleted by itself. The hash table
// may still have those that were deleted in bulk.
func (s *State) find(key []byte) (slot, bool) {
	at, found := s.space.table.find(s.space.table.hash(key), key)
	return at, found && !s.bulkDeleted(at)
}

// bulkDeleted says whether an entry that the hash table has was deleted in bulk.
func (s *State) bulkDeleted(at slot) bool {
	if len(s.unsettled) == 0 {
		return false
	}
	e := s.space.entry(at)
	return e.rec.live() && slices.ContainsFunc(s.unsettled, func(b *bulk) bool {
		return e.last < b.number && (b.lease == 0 && b.Contains(e.rec.key()) || b.lease != 0 && b.lease == e.rec.fields().lease)
	})
}

// findAt returns the slot that has what a key was at a revision. Each deletion in bulk
// ends the use of one slot, and the next life of the key has another.
func (s *State) findAt(key []byte, revision uint64) (slot, bool) {
	for _, b := range s.history.bulksAfter(revision) {
		if b.Contains(string(key)) {
			if at, found := b.trees.find(string(key)); found {
				return at, true
			}
		}
	}
	return s.find(key)
}

// listed is all trees with keys of a range that existed at a revision.
func (s *State) listed(r Range, revision uint64) forest {
	if revision == s.revision {
		return s.space.live
	}
	return s.listedThen(r, revision)
}

// listedThen is the same where keys may have changed since the revision, though there is no
// later one yet.
func (s *State) listedThen(r Range, revision uint64) forest {
	all := append(slices.Clone(s.space.live), s.space.dead)
	for _, b := range s.history.bulksAfter(revision) {
		if (r.To == "" || b.From < r.To) && (b.To == "" || r.From < b.To) {
			all = append(all, b.trees...)
		}
	}
	return all
}

// bulksAfter is those of later revisions than this one, as far as these can be read.
func (h *history) bulksAfter(revision uint64) []*bulk {
	if len(h.bulks) == 0 {
		return nil
	}
	revision = max(revision, h.oldest)
	return h.bulks[sort.Search(len(h.bulks), func(i int) bool { return h.bulks[i].revision > revision }):]
}

// bulk is the one that a change stands for.
func (h *history) bulk(number uint64) *bulk {
	return h.bulks[sort.Search(len(h.bulks), func(i int) bool { return h.bulks[i].number >= number })]
}

// settle sums b, and takes its keys out of the hash table and from their leases, as far
// as a budget goes.
func (s *State) settle(b *bulk, budget int) (left int) {
	for ; b.tree < len(b.trees); b.tree, b.from = b.tree+1, "" {
		more := false
		b.trees[b.tree].ascend(b.from, func(at slot) bool {
			rec := s.space.entry(at).rec
			if more = budget <= 0; more {
				b.from = rec.key()
				return false
			}
			budget -= 1 + len(rec)/1024 // which takes about as long
			is, was := xxhash.Sum64(b.tombstoneFor(rec)), xxhash.Sum64String(string(rec))
			b.records += was
			b.changes += changeSum(is, was)
			s.space.table.remove(at)
			s.leases.detach(at, rec.fields().lease)
			return true
		})
		if more {
			return 0
		}
	}
	b.done, b.tombstone = true, nil
	s.sum -= b.records
	s.unsettled = slices.DeleteFunc(s.unsettled, func(other *bulk) bool { return other == b })
	return budget
}

// tombstoneFor is the tombstone of a key that b deleted. The next call overwrites it.
func (b *bulk) tombstoneFor(rec record) []byte {
	b.tombstone = appendRecord(b.tombstone[:0], bytesOf(rec.key()), 0, b.revision, 0, 0, nil)
	return b.tombstone
}

// changeSum is what a change adds to the history's checksum.
func changeSum(is, was uint64) uint64 { return is ^ bits.RotateLeft64(was, 1) }

// sweepChunk bounds what is swept under one hold of the lock, in keys.
const sweepChunk = 512

// Unswept says whether the newest entry has left more to be done than it did itself: then
// somebody should call [State.Sweep].
func (s *State) Unswept() bool { return s.unswept.Load() }

// Sweep does a part of what deletions leave to be done, and says whether there is more.
// It changes nothing that can be read, and holds up others for a millisecond or two.
// Each entry that is applied does a little of it, too, so that it need not
// be called; but until all is done, what was deleted takes memory.
func (s *State) Sweep() (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sweep(sweepChunk) == 0
}

// sweep returns what is left of a budget, which is nothing if there may be more to do.
func (s *State) sweep(budget int) (left int) {
	for budget > 0 && len(s.unsettled) > 0 {
		budget = s.settle(s.unsettled[0], budget)
	}
	for h := &s.history; budget > 0 && h.first < h.floor; budget-- {
		s.drop()
	}
	budget = s.kept.merge(budget)
	for k := &s.kept; budget > 0 && len(k.ended) > 0; k.ended = k.ended[1:] {
		slots := k.ended[0]
		n := min(budget, len(slots))
		for _, at := range slots[:n] {
			s.collect(at)
		}
		if budget -= n; n < len(slots) {
			k.ended[0] = slots[n:]
			return 0
		}
	}
	return s.freeDropped(budget)
}

// freeDropped gives back the entries of bulks that nobody needs any more.
func (s *State) freeDropped(budget int) (left int) {
	for i := 0; budget > 0 && i < len(s.dropped); {
		if s.needed(s.dropped[i]) {
			i++
		} else if budget = s.free(s.dropped[i], budget); budget > 0 {
			s.dropped = slices.Delete(s.dropped, i, i+1)
		}
	}
	return max(0, budget)
}

// needed says whether somebody reads a bulk that has left the history.
func (s *State) needed(b *bulk) bool {
	return !b.done || len(s.kept.all) > 0 && s.kept.all[0].history.floor <= b.number ||
		slices.ContainsFunc(s.pins, func(p *pin) bool { return p.history.floor <= b.number }) ||
		slices.ContainsFunc(s.history.scans, func(c *Scan) bool { return c.lastBatch <= b.number })
}

// free gives back the entries of b.
func (s *State) free(b *bulk, budget int) (left int) {
	for len(b.trees) > 0 {
		if budget <= 0 {
			return 0
		}
		slots := b.trees[0].shift()
		if len(slots) == 0 {
			b.trees = b.trees[1:]
		}
		for _, at := range slots {
			s.space.entries.vacate(at)
		}
		budget -= len(slots)
	}
	return budget
}
