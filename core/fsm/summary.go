package fsm

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Summary is what replicas compare. Two with the same Index have the same
// everything, or one of them is wrong.
type Summary struct {
	Index, Term uint64 // of the newest entry applied
	Revision    uint64
	Keys        uint64
	Checksum    uint64 // over everything replicated
}

// Summary returns figures that belong together. Behind the deletion of many keys it takes
// the time to look at each, in which others go on.
func (s *State) Summary() Summary {
	for {
		if sum, complete := s.SummaryNow(); complete {
			return sum
		}
		s.Sweep()
	}
}

// SummaryNow is Summary that does not wait. It is not complete while the checksum of a
// deletion is still to be made: then it has none.
func (s *State) SummaryNow() (sum Summary, complete bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sum = Summary{Index: s.index, Term: s.term, Revision: s.revision, Keys: s.keys}
	if complete = len(s.unsettled) == 0; complete {
		sum.Checksum = s.sums().checksum(&s.history, nil)
	}
	return sum, complete
}

// summaryLater makes the summary of this moment when it is called, for a pin that was
// taken now.
func (s *State) summaryLater(p *pin) func() Summary {
	sum := Summary{Index: s.index, Term: s.term, Revision: s.revision, Keys: s.keys}
	sums, unsettled := s.sums(), slices.Clone(s.unsettled)
	return func() Summary {
		for {
			s.mu.RLock()
			if !slices.ContainsFunc(unsettled, func(b *bulk) bool { return !b.done }) {
				break
			}
			s.mu.RUnlock()
			s.Sweep()
		}
		defer s.mu.RUnlock()
		sum.Checksum = sums.checksum(&p.history, unsettled)
		return sum
	}
}

// sums are what the checksum is made of, beside the history.
type sums struct {
	revision, records, others, lastID uint64
	version                           uint32
	answered                          uint64
	cluster, access, staged, restored uint64
}

func (s *State) sums() sums {
	return sums{s.revision, s.sum, s.otherSum, s.lastID, s.version, s.dedup.answered, s.cluster.hash, s.Access().Hash(), s.staged.sum, s.restored}
}

// checksum is over everything replicated: equal states have equal ones. What
// there is many of, records and changes, is hashed one by one and summed, so that
// a change to one key costs only that key; the rest is small and hashed whole.
// Settled since are the bulks whose records the sum still had.
//
// Nodes of different releases compare theirs. What a version adds counts since
// that version, which the older ones never reach.
func (c sums) checksum(h *history, settledSince []*bulk) uint64 {
	for _, b := range settledSince {
		c.records -= b.records
	}
	b := appendFrame(nil, 'r', c.revision)
	b = appendFrame(b, 'o', h.oldest)
	b = appendFrame(b, 'k', c.records)
	b = appendFrame(b, 'h', h.sum())
	b = appendFrame(b, 'l', c.others)
	b = appendFrame(b, 'i', c.lastID)
	if c.version >= version2 {
		b = appendFrame(b, 'v', uint64(c.version))
		b = appendFrame(b, 'a', c.answered)
	}
	if c.version >= version3 {
		b = appendFrame(b, 'u', c.access)
		b = appendFrame(b, 'b', c.staged)
		b = appendFrame(b, 'd', c.restored)
	}
	if c.version >= version4 {
		b = appendFrame(b, 'c', uint64(h.lossless))
	}
	return c.cluster + xxhash.Sum64(b)
}
