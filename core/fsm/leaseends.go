package fsm

import (
	"slices"
	"sort"
	"strings"

	"github.com/cespare/xxhash/v2"
)

const (
	maxLeaseEnds = 256
	// maxBoundBytes limits how much of a key the lease ends hold.
	maxBoundBytes = 128
)

// leaseEnds remembers where keys with a lease were deleted, because the journal leaves them out. It
// is a sorted list of disjoint ranges, at first one for each key. When it is full, it merges the
// ranges that are closest, so a directory of locks casts no doubt on the keys around it.
type leaseEnds []leaseEnd

// leaseEnd is the newest revision that may have deleted a key with a lease in a range.
type leaseEnd struct {
	Range
	revision uint64
}

// overlapping returns the positions [i, j) of the ranges that overlap r.
func (l leaseEnds) overlapping(r Range) (i, j int) {
	i = sort.Search(len(l), func(n int) bool { return l[n].To == "" || l[n].To > r.From })
	for j = i; j < len(l) && (r.To == "" || l[j].From < r.To); {
		j++
	}
	return i, j
}

// after reports whether a key of r may have been deleted with a lease after a revision.
func (l leaseEnds) after(r Range, revision uint64) bool {
	i, j := l.overlapping(r)
	return slices.ContainsFunc(l[i:j], func(e leaseEnd) bool { return e.revision > revision })
}

// add records the deletion of keys from first to last, at the newest revision.
func (l *leaseEnds) add(first, last string, revision uint64) {
	r := Range{strings.Clone(first[:min(len(first), maxBoundBytes)]), last + "\x00"}
	if len(last) > maxBoundBytes {
		r.To = strings.Clone(Prefix(last[:maxBoundBytes]).To)
	}
	all := *l
	i, j := all.overlapping(r)
	parts := make([]leaseEnd, 0, 3)
	if i < j && all[i].From < r.From {
		parts = append(parts, leaseEnd{Range{all[i].From, r.From}, all[i].revision})
	}
	parts = append(parts, leaseEnd{r, revision})
	if i < j && r.To != "" && all[j-1].Contains(r.To) {
		parts = append(parts, leaseEnd{Range{r.To, all[j-1].To}, all[j-1].revision})
	}
	if *l = slices.Replace(all, i, j, parts...); len(*l) > maxLeaseEnds {
		l.merge()
	}
}

// merge joins half of the pairs of neighbors: those whose outer bounds share the longest prefix.
func (l *leaseEnds) merge() {
	all := *l
	shared := make([]int, len(all)-1)
	for i := range shared {
		from, to := all[i].From, all[i+1].To
		for shared[i] < min(len(from), len(to)) && from[shared[i]] == to[shared[i]] {
			shared[i]++
		}
	}
	median, merged := slices.Sorted(slices.Values(shared))[len(shared)/2], all[:1]
	for i, e := range all[1:] {
		if last := &merged[len(merged)-1]; shared[i] >= median {
			last.To, last.revision = e.To, max(last.revision, e.revision)
		} else {
			merged = append(merged, e)
		}
	}
	*l = merged
}

func (l leaseEnds) checksum() (sum uint64) {
	for _, e := range l {
		sum += mix(mix(xxhash.Sum64String(e.From), xxhash.Sum64String(e.To)), e.revision)
	}
	return sum
}

// leaseEnded records the deletion of the n keys of a lease; key returns them in order. Many keys are
// recorded as one range, because their deletion must not cost time for each.
func (s *State) leaseEnded(n int, key func(int) string, revision uint64) {
	switch {
	case !s.since(version9):
	case n >= bulkKeys:
		s.journal.leaseEnds.add(key(0), key(n-1), revision)
	default:
		for i := range n {
			k := key(i)
			s.journal.leaseEnds.add(k, k, revision)
		}
	}
}

// knownLeaseEnds returns a copy of the lease ends. Before version 9, any key may have had one.
func (s *State) knownLeaseEnds() leaseEnds {
	if !s.since(version9) && s.revision > 0 {
		return leaseEnds{{revision: s.revision}}
	}
	return slices.Clone(s.journal.leaseEnds)
}
