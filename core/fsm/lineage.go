package fsm

import (
	"slices"

	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// A restore replaces the history with that of the backup. If the backup is another cluster's, that
// history has other values for revisions and times that this cluster had itself. Questions about
// them must get no answer. This file finds those moments.

// maxPeriods bounds the periods of one restore. Merging two only makes more moments unknown.
const maxPeriods = 16

// period is the revisions in [first, last], and the times in [since, until) by the leaders' clocks.
type period struct {
	first, last  uint64
	since, until int64
}

// maxPredecessors bounds the recoveries that a cluster remembers. Forgetting one only makes more moments
// unknown.
const maxPredecessors = 16

// endedAt returns the cluster that a recovery at a log index starts from, with c as its last predecessor.
func (c *cluster) endedAt(index uint64) *cluster {
	kept := c.predecessors[max(0, len(c.predecessors)+1-maxPredecessors):]
	return c.changed(func(n *cluster) {
		n.predecessors = append(slices.Clone(kept), &snapshotpb.Predecessor{ClusterId: c.id, Index: index})
	})
}

// descendsFrom reports whether c was recovered from the cluster id, at index or later. A backup from
// then holds c's own past, even if a restore has since replaced the history that shows it.
func (c *cluster) descendsFrom(id string, index uint64) bool {
	return slices.ContainsFunc(c.predecessors, func(p *snapshotpb.Predecessor) bool {
		return p.GetClusterId() == id && index <= p.GetIndex()
	})
}

// discardedBy returns the parts of this state's past for which a backup of another cluster has a
// different one.
//
// Two cluster ids can share a past, because a cluster that is recovered or rebuilt from a backup gets
// a new id. Their histories then begin with the same mark, and part at a gap that only one has.
func (s *State) discardedBy(backup *State) (all []period) {
	own, other := &s.clock, &backup.clock
	if s.revision == 0 || len(own.marks) == 0 {
		return nil
	}
	shared := 0
	for shared < min(len(own.restores), len(other.restores)) && own.restores[shared].equals(&other.restores[shared]) {
		shared++
	}
	ownGaps, otherGaps := own.restores[shared:], other.restores[shared:]
	for i := range ownGaps {
		all = append(all, ownGaps[i].discarded...)
	}
	p := period{last: s.revision, until: own.wall(own.now)}
	switch {
	case len(other.marks) == 0, own.marks[0] != other.marks[0], len(ownGaps)+len(otherGaps) == 0:
		if own.marks[0].revision == 0 { // otherwise the past precedes the clock
			p.since = own.eras[0].start
		}
	case len(otherGaps) > 0 && (len(ownGaps) == 0 || otherGaps[0].backup.time < ownGaps[0].backup.time):
		p.first, p.since = otherGaps[0].backup.revision+1, other.wall(otherGaps[0].backup.time)+1
	default:
		p.first, p.since = ownGaps[0].revision, own.wall(ownGaps[0].time)
	}
	all = mergePeriods(append(all, p))
	// The rest lies in the gap between the backup and the restore, which is unknown anyway.
	if !slices.ContainsFunc(all, func(p period) bool { return p.first <= backup.revision || p.since <= other.wall(other.now) }) {
		return nil
	}
	return all
}

// mergePeriods merges the first periods until at most maxPeriods are left. It may change all.
func mergePeriods(all []period) []period {
	for ; len(all) > maxPeriods; all = all[1:] {
		a, b := all[0], all[1]
		all[1] = period{min(a.first, b.first), max(a.last, b.last), min(a.since, b.since), max(a.until, b.until)}
	}
	return all
}

func (r *restoreGap) equals(other *restoreGap) bool {
	return r.backup == other.backup && r.revision == other.revision && r.time == other.time
}

// hides reports whether the restore has made a revision of a span unknown.
func (r *restoreGap) hides(span Span) bool {
	return span.First < r.revision && span.Last > r.backup.revision ||
		slices.ContainsFunc(r.discarded, func(p period) bool { return span.First <= p.last && span.Last >= p.first })
}

// discardedAt returns the restore that has discarded the cluster's own state at a time, or nil.
func (c *clock) discardedAt(wall int64) *restoreGap {
	for i := range c.restores {
		if slices.ContainsFunc(c.restores[i].discarded, func(p period) bool { return p.since <= wall && wall < p.until }) {
			return &c.restores[i]
		}
	}
	return nil
}

func (p period) hash() uint64 {
	return mix(mix(p.first, p.last), mix(uint64(p.since), uint64(p.until)))
}

func (p period) message() *snapshotpb.Period {
	return &snapshotpb.Period{FirstRevision: p.first, LastRevision: p.last, SinceMs: p.since, UntilMs: p.until}
}

func periodOf(m *snapshotpb.Period) period {
	return period{m.GetFirstRevision(), m.GetLastRevision(), m.GetSinceMs(), m.GetUntilMs()}
}
