package archive

import (
	"hash/fnv"
	"maps"
	"slices"
	"time"
)

// This file tells a lost cluster from a neighbor: one that shares no past with the running cluster, and was
// archived to the same store at the same time.

func neighborNote(cluster string) note {
	h := fnv.New64a()
	h.Write([]byte(cluster))
	return note{noteNeighbor, [4]int64{int64(h.Sum64() >> 2)}}
}

// hasNeighbor reports whether a cluster's archiver has noted another as its neighbor.
func (a *Archive) hasNeighbor(cluster, other string) bool {
	n := neighborNote(other)
	return slices.ContainsFunc(a.foldersOf(cluster), func(f *folder) bool { return slices.Contains(f.notes, n) })
}

// inheritsNeighbor reports whether a cluster was the neighbor of one from which the running one was recovered.
func (c *comparer) inheritsNeighbor(other string) bool {
	return slices.ContainsFunc(c.timelines, func(t *timeline) bool {
		return c.ancestry.RecoveredFrom(t.cluster) && c.hasNeighbor(t.cluster, other)
	})
}

// sharesPast reports whether the running cluster is another, was recovered from it, or has restored the first
// writes in one of its spans.
func (c *comparer) sharesPast(other string) bool {
	return other == c.cluster || c.ancestry.RecoveredFrom(other) || slices.ContainsFunc(c.spansOf(other), func(s *span) bool {
		i := slices.IndexFunc(s.objects, func(o *object) bool { return o.revision > 0 && (o.base || o.hasEntries()) })
		if i < 0 {
			return false
		}
		o := s.objects[i]
		at := o.lastTime
		if o.base {
			at = o.until
		}
		return c.ancestry.Continues(other, uint64(o.revision), time.UnixMilli(at))
	})
}

// mayBeNeighbor reports whether the span of an unrelated cluster is no loss. It is none for good if both
// clusters were archived at once, and none for now if the other still is, and was when this one had begun.
func (c *comparer) mayBeNeighbor(s *span, v verdict) bool {
	other := s.timeline.cluster
	if v.inherited || c.archivedTogether(c.cluster, other) {
		c.neighbors = append(c.neighbors, other)
		return true
	}
	until := time.UnixMilli(s.until)
	active := time.Since(until).Abs() < c.settingsOf(other).interval+2*idleEvery
	c.undecided = c.undecided || active
	return active && until.After(v.began)
}

// archivedTogether reports whether runs of two clusters overlap. Those of a single archiver never do.
func (a *Archive) archivedTogether(cluster, other string) bool {
	others := a.runsOf(other)
	for _, own := range a.runsOf(cluster) {
		for _, p := range others {
			if wentBack(min(own.to, p.to), max(own.from, p.from)) {
				return true
			}
		}
	}
	return false
}

// runsOf returns when each of a cluster's runs was archiving. It omits those that end in the future,
// because their clock was wrong.
func (a *Archive) runsOf(cluster string) []period {
	runs := map[string]period{}
	for _, f := range a.foldersOf(cluster) {
		run, started := f.run(), f.started()
		for _, o := range f.objects {
			runs[run] = period{started, max(runs[run].to, o.until)}
		}
	}
	return filter(slices.Collect(maps.Values(runs)), func(p period) bool { return p.to <= time.Now().UnixMilli()+minLeap })
}
