package fsm

import (
	"slices"

	"github.com/cespare/xxhash/v2"
)

// Summary is what replicas compare. Two summaries with the same Index must be equal, or one replica
// has diverged.
type Summary struct {
	Index, Term uint64 // of the newest entry applied
	Revision    uint64
	Keys        uint64
	Checksum    uint64 // over everything replicated
}

// Summary returns a consistent summary of the state. After a bulk deletion it first sums the
// deleted keys, without blocking other requests.
func (s *State) Summary() Summary {
	for {
		if sum, complete := s.SummaryNow(); complete {
			return sum
		}
		s.Sweep()
	}
}

// SummaryNow is like Summary, but does not wait. While a bulk deletion is still being summed,
// complete is false and there is no checksum.
func (s *State) SummaryNow() (sum Summary, complete bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	sum = Summary{Index: s.index, Term: s.term, Revision: s.revision, Keys: s.keys}
	if complete = len(s.unsettled) == 0; complete {
		sum.Checksum = s.sums().checksum(&s.history, nil)
	}
	return sum, complete
}

// summaryLater returns a function that computes the summary as of now. p and sums must be from the
// same moment.
func (s *State) summaryLater(p *pin, sums sums) func() Summary {
	sum := Summary{Index: s.index, Term: s.term, Revision: s.revision, Keys: s.keys}
	unsettled := slices.Clone(s.unsettled)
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

// sums are the inputs of the checksum, other than the history.
type sums struct {
	revision, records, others, lastID uint64
	version                           uint32
	answered                          uint64
	cluster, access, staged, restored uint64
	hold                              hold
	clock, journal, purged            uint64
	quotas                            *quotas
	leases                            leaseMarks
}

func (s *State) sums() sums {
	return sums{
		s.revision, s.sum, s.otherSum, s.lastID, s.version, s.dedup.answered, s.cluster.hash, s.Access().Hash(), s.staged.sum, s.restored,
		s.hold, s.clock.checksum(), s.journal.checksum(), s.purged, s.quotas, s.leases.leaseMarks,
	}
}

// checksum covers everything that is replicated, so equal states have equal checksums. Records and
// changes are hashed individually and summed, so changing one key costs one hash; the rest is small
// and hashed as a whole. settledSince are the bulks whose records s still includes.
//
// Nodes of different releases compare checksums. Whatever a version adds is included only from that
// version on, which older releases never reach.
func (s sums) checksum(h *history, settledSince []*bulk) uint64 {
	for _, b := range settledSince {
		s.records -= b.records
	}
	b := appendFrame(nil, 'r', s.revision)
	b = appendFrame(b, 'o', h.oldest)
	b = appendFrame(b, 'k', s.records)
	b = appendFrame(b, 'h', h.sum())
	b = appendFrame(b, 'l', s.others)
	b = appendFrame(b, 'i', s.lastID)
	if s.version >= version2 {
		b = appendFrame(b, 'v', uint64(s.version))
		b = appendFrame(b, 'a', s.answered)
	}
	if s.version >= version3 {
		b = appendFrame(b, 'u', s.access)
		b = appendFrame(b, 'b', s.staged)
		b = appendFrame(b, 'd', s.restored)
	}
	if s.version >= version4 {
		b = appendFrame(b, 'c', uint64(h.lossless))
	}
	if s.version >= version7 {
		b = s.hold.appendTo(b)
	}
	if s.version >= version8 {
		b = appendFrame(b, 't', s.clock)
		b = appendFrame(b, 'j', s.journal)
		b = appendFrame(b, 'p', s.purged)
	}
	if h.compacted != 0 { // since version 10
		b = appendFrame(b, 'C', h.compacted)
	}
	if s.quotas != nil { // since version 9
		b = appendFrame(b, 'q', s.quotas.hash)
	}
	if s.leases != (leaseMarks{}) { // since version 11
		b = appendFrame(b, 'T', s.leases.term)
		b = appendFrame(b, 'G', s.leases.endedGeneration)
	}
	return s.cluster + xxhash.Sum64(b)
}
