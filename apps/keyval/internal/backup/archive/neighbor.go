package archive

import (
	"context"
	"hash/fnv"
	"maps"
	"slices"
	"time"
)

// This file tells a lost cluster from a neighbor: one that shares no past with the running cluster, and was
// archived to the same store at the same time.

// A relation is what a backup of the running cluster shows about another cluster.
type relation struct {
	kin       bool      // the running cluster has taken over its past
	inherited bool      // it was the neighbor of such a cluster
	began     time.Time // see [fsm.Ancestry.Began]
}

func clusterNote(kind noteKind, cluster string) note {
	h := fnv.New64a()
	h.Write([]byte(cluster))
	return note{kind, [4]int64{int64(h.Sum64() >> 2)}}
}

// hasNoted reports whether a cluster's archiver has made a note about another cluster.
func (a *Archive) hasNoted(cluster string, kind noteKind, other string) bool {
	n := clusterNote(kind, other)
	return slices.ContainsFunc(a.foldersOf(cluster), func(f *folder) bool { return slices.Contains(f.notes, n) })
}

// relationTo finds out how the running cluster relates to another. Only times show whose backup it has restored,
// and they may fit a cluster and its neighbor alike. Then neither counts as kin.
func (c *comparer) relationTo(ctx context.Context, other string) (relation, error) {
	if r, known := c.relations[other]; known {
		return r, nil
	}
	if err := c.loadAncestry(ctx); err != nil {
		return relation{}, err
	}
	fits := c.fitsPast(other)
	beside := slices.ContainsFunc(c.timelines, func(t *timeline) bool {
		return (c.hasNoted(t.cluster, noteNeighbor, other) || c.hasNoted(other, noteNeighbor, t.cluster)) && c.fitsPast(t.cluster)
	})
	c.relations[other] = relation{kin: c.ancestry.RecoveredFrom(other) || fits && !beside, inherited: beside && !fits, began: c.ancestry.Began()}
	return c.relations[other], nil
}

// fitsPast reports whether the running cluster was recovered from a cluster, or has restored what look like the
// first writes in one of its spans.
func (c *comparer) fitsPast(cluster string) bool {
	return c.ancestry.RecoveredFrom(cluster) || slices.ContainsFunc(c.spansOf(cluster), func(s *span) bool {
		i := slices.IndexFunc(s.objects, func(o *object) bool { return o.revision > 0 && (o.base || o.hasEntries()) })
		if i < 0 {
			return false
		}
		o := s.objects[i]
		at := o.lastTime
		if o.base {
			at = o.until
		}
		return c.ancestry.Continues("", uint64(o.revision), time.UnixMilli(at))
	})
}

// isStranger reports whether another cluster shares no past with the running one. A clone knows that of its
// original, which learns it from the clone's note.
func (c *comparer) isStranger(ctx context.Context, other string) (bool, error) {
	if other == c.cluster || c.hasNoted(other, noteKin, c.cluster) {
		return false, nil
	}
	r, err := c.relationTo(ctx, other)
	return !r.kin, err
}

// findNeighbors lists the clusters that were noted as neighbors, unless a restore has made them kin.
func (c *comparer) findNeighbors(ctx context.Context) error {
	for _, t := range c.timelines {
		if !c.hasNoted(c.cluster, noteNeighbor, t.cluster) {
			continue
		}
		switch stranger, err := c.isStranger(ctx, t.cluster); {
		case err != nil:
			return err
		case stranger:
			c.neighbors = append(c.neighbors, t.cluster)
		}
	}
	return nil
}

// mayBeNeighbor reports whether a span is a stranger's, and no loss. It is none for good if both clusters were
// archived at once, and none for now if the other still is, and was when this one had begun.
func (c *comparer) mayBeNeighbor(ctx context.Context, s *span) (bool, error) {
	other := s.timeline.cluster
	if stranger, err := c.isStranger(ctx, other); err != nil || !stranger {
		return false, err
	}
	r := c.relations[other]
	if r.inherited || c.archivedTogether(c.cluster, other) {
		c.neighbors = append(c.neighbors, other)
		return true, nil
	}
	until := time.UnixMilli(s.until)
	active := time.Since(until).Abs() < c.settingsOf(other).interval+2*idleEvery
	c.undecided = c.undecided || active
	return active && until.After(r.began), nil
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
