package fsm

import (
	"math/bits"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"
)

const (
	// bulkKeys is the number of keys from which a range is deleted in bulk.
	bulkKeys = 1024
	// Once an entry has deleted maxSingleDeletes keys one by one, the threshold drops to
	// lateBulkKeys.
	maxSingleDeletes = 4096
	lateBulkKeys     = 32
)

// bulk is a deletion of many keys that does not block other requests, whatever its size. It is a
// single change in the history. The index trees are cut and the removed parts kept here, while the
// keys' entries stay unchanged so that readers of older revisions can find them. The cleanup
// happens incrementally; see [State.Sweep].
type bulk struct {
	Range           // the deleted range
	lease    uint64 // if not 0, the lease whose keys were deleted
	revision uint64
	number   uint64 // of its change
	keys     int
	bytes    uint64 // of their records
	trees    forest

	settling
}

// settling is the progress of summing a bulk and removing its keys from the hash table.
type settling struct {
	done bool
	tree int    // index of the current tree
	from string // next key in that tree
	// Sums for the checksums of the state and of the history: over the records that were
	// deleted, and over their changes.
	records, changes uint64
	tombstone        []byte // reusable buffer
}

// deleteRange deletes the range's keys in their order, and counts them.
func (s *State) deleteRange(r Range, revision uint64) (deleted uint64) {
	n := s.space.live.count(r)
	if n == 0 {
		return 0
	}
	s.journalRange(r, n, revision)
	if n >= s.bulkFrom || s.singleDeletes >= maxSingleDeletes && n >= lateBulkKeys {
		s.deleteBulk(&bulk{Range: r, revision: revision, trees: s.space.live.cut(r)})
	} else {
		found, _ := s.space.live.takeIn(r, n)
		for _, at := range found {
			s.deleteSlot(at, revision)
		}
		s.singleDeletes += n
	}
	return uint64(n)
}

// deleteBulk deletes the keys of b, whose trees must already be detached from the index.
func (s *State) deleteBulk(b *bulk) {
	b.number = s.history.next
	for _, o := range b.trees {
		b.keys += o.root.keys
		b.bytes += o.root.bytes
	}
	n := uint64(b.keys)
	s.keys -= n
	s.size -= n*keyBytes + b.bytes
	s.accountBulk(b)
	s.unsettled = append(s.unsettled, b)
	s.history.bulks = append(s.history.bulks, b)
	s.history.add(change{revision: b.revision, deleted: true}, n*changeBytes+b.bytes, 0)
}

// find returns the slot of a key that is live or was deleted individually. It skips keys deleted in
// bulk, which may still be in the hash table.
func (s *State) find(key []byte) (slot, bool) {
	at, found := s.space.table.find(s.space.table.hash(key), key)
	return at, found && !s.bulkDeleted(at)
}

// bulkDeleted reports whether an entry in the hash table was deleted in bulk.
func (s *State) bulkDeleted(at slot) bool {
	if len(s.unsettled) == 0 {
		return false
	}
	e := s.space.entry(at)
	return e.rec.live() && slices.ContainsFunc(s.unsettled, func(b *bulk) bool {
		return e.last < b.number && (b.lease == 0 && b.Contains(e.rec.key()) || b.lease != 0 && b.lease == e.rec.fields().lease)
	})
}

// findAt returns the slot that holds a key as of a revision. A bulk deletion retires the key's
// slot, and a recreated key gets a new one.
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

// listed returns all trees that hold keys of a range that existed at a revision.
func (s *State) listed(r Range, revision uint64) forest {
	if revision == s.revision {
		return s.space.live
	}
	return s.listedThen(r, revision)
}

// listedThen is listed for use during a transaction, when keys may have changed although the
// revision has not advanced yet.
func (s *State) listedThen(r Range, revision uint64) forest {
	all := append(slices.Clone(s.space.live), s.space.dead)
	for _, b := range s.history.bulksAfter(revision) {
		if (r.To == "" || b.From < r.To) && (b.To == "" || r.From < b.To) {
			all = append(all, b.trees...)
		}
	}
	return all
}

// bulksAfter returns the bulks of readable revisions after the given one.
func (h *history) bulksAfter(revision uint64) []*bulk {
	if len(h.bulks) == 0 {
		return nil
	}
	revision = max(revision, h.oldest)
	return h.bulks[sort.Search(len(h.bulks), func(i int) bool { return h.bulks[i].revision > revision }):]
}

// bulk returns the bulk that the change with the given number stands for.
func (h *history) bulk(number uint64) *bulk {
	return h.bulks[sort.Search(len(h.bulks), func(i int) bool { return h.bulks[i].number >= number })]
}

// settle sums b and removes its keys from the hash table and their leases, within a budget.
func (s *State) settle(b *bulk, budget int) (left int) {
	for ; b.tree < len(b.trees); b.tree, b.from = b.tree+1, "" {
		more := false
		b.trees[b.tree].ascend(b.from, func(at slot) bool {
			rec := s.space.entry(at).rec
			if more = budget <= 0; more {
				b.from = rec.key()
				return false
			}
			budget -= 1 + rec.size()/1024 // hashing 1 KiB costs about as much as a key
			is, was := xxhash.Sum64(b.tombstoneFor(rec)), rec.sum()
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

// tombstoneFor returns the tombstone of a key that b deleted. The next call overwrites it.
func (b *bulk) tombstoneFor(rec record) []byte {
	b.tombstone = appendRecord(b.tombstone[:0], bytesOf(rec.key()), fields{mod: b.revision})
	return b.tombstone
}

// changeSum returns what a change adds to the history's checksum.
func changeSum(is, was uint64) uint64 { return is ^ bits.RotateLeft64(was, 1) }

// sweepChunk bounds how many keys are swept while holding the lock.
const sweepChunk = 512

// NeedsSweep reports whether the newest entry left cleanup undone, in which case the caller should
// call [State.Sweep].
func (s *State) NeedsSweep() bool { return s.unswept.Load() }

// Sweep does part of the cleanup after deletions, and reports whether more remains. It changes
// nothing that readers can see, and holds the lock for a millisecond or two. Calling it is
// optional, because every applied entry also sweeps a little, but deleted keys use memory until
// they are swept.
func (s *State) Sweep() (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sweep(sweepChunk) == 0
}

// sweep returns the unused part of budget, or 0 if there may be more to do.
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

// freeDropped frees the entries of bulks that are no longer needed.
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

// needed reports whether a bulk that has left the history is still in use.
func (s *State) needed(b *bulk) bool {
	return !b.done || len(s.kept.all) > 0 && s.kept.all[0].history.floor <= b.number ||
		slices.ContainsFunc(s.pins, func(p *pin) bool { return p.history.floor <= b.number }) ||
		slices.ContainsFunc(s.history.scans, func(c *Scan) bool { return c.lastBatch <= b.number })
}

// free frees the entries of b, within a budget.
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
