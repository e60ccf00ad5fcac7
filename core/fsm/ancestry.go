package fsm

import (
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/forkbikash/keyval/core/fsm/snapshotpb"
)

// An Ancestry tells whether a state's history includes the end of a log that is stored elsewhere, such as
// in an archive. An end is the revision after the log's last entry, and the time of that entry.
type Ancestry struct {
	cluster  cluster // only its id and predecessors
	clock    clock
	revision uint64
	replaced bool // by the backup of another cluster
}

// ReadAncestry reads a whole snapshot, without building the state in memory.
func ReadAncestry(r io.Reader) (*Ancestry, error) {
	a := new(Ancestry)
	err := new(Description).read(r, func(kind byte, raw []byte) (err error) {
		var h snapshotpb.Header
		var j snapshotpb.Journal
		switch kind {
		case blockSnapshotHeader:
			err = unmarshalKnown(raw, &h)
			a.cluster.id, a.cluster.predecessors, a.revision = h.GetClusterId(), h.GetPredecessors(), h.GetRevision()
		case blockJournal:
			err = unmarshalKnown(raw, &j)
			a.addTimes(&j)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return a, nil
}

func (a *Ancestry) addTimes(j *snapshotpb.Journal) {
	c := &a.clock
	c.thinned = max(c.thinned, j.GetThinned())
	for _, m := range j.GetMarks() {
		c.marks = append(c.marks, markOf(m))
	}
	for _, m := range j.GetStamps() {
		c.addStamp(stamp{revision: m.GetRevision(), time: m.GetTimeMs()})
	}
	for _, e := range j.GetEras() {
		c.eras = append(c.eras, era{e.GetRevision(), e.GetStartMs(), e.GetPreviousMs(), e.GetOffsetMs()})
	}
	for _, r := range j.GetRestores() {
		gap := restoreGap{backup: markOf(r.GetBackup()), revision: r.GetStamp().GetRevision(), time: r.GetStamp().GetTimeMs()}
		if r.GetAccess() != nil {
			gap.access = new(markOf(r.GetAccess()))
		}
		c.restores = append(c.restores, gap)
		a.replaced = a.replaced || len(r.GetDiscarded()) > 0
	}
}

func endAt(revision uint64, at time.Time) mark {
	return mark{revision, at.UnixMilli()} //nolint:forbidigo // the history shows wall-clock times
}

// Continues reports whether a recovery or a restore has brought all of a cluster's log up to an end into this
// history. For the state's own cluster, the end is that of another history, such as a clone's, and only a
// restore of exactly that state counts.
func (a *Ancestry) Continues(clusterID string, revision uint64, at time.Time) bool {
	return a.clock.continues(&a.cluster, clusterID, endAt(revision, at))
}

// A LogEnd is the last entry of a cluster's log.
type LogEnd struct {
	ClusterID string
	Index     uint64
	Time      time.Time
	// Known is the time of the newest entry whose revision is known, and that revision.
	Known Moment
	// Exact reports that this entry is the last.
	Exact bool
}

// Includes is like [Ancestry.Continues], for an end whose revision may be unknown. It also returns the
// revision that the log has reached at least.
func (a *Ancestry) Includes(e LogEnd) (reached uint64, ok bool) {
	c, known, end := &a.clock, endAt(e.Known.Revision, e.Known.Time), endAt(e.Known.Revision, e.Time)
	own := e.ClusterID == a.cluster.id
	if own || e.Exact {
		if ok := c.continues(&a.cluster, e.ClusterID, end); ok || own {
			return known.revision, ok
		}
	}
	empty := !e.Exact && known.revision == 0 // it may never have had a key
	first := c.gapAbove(known.revision)
	if first == nil || first.backup.revision >= known.revision && c.misses(known, first.backup.revision) {
		return known.revision, empty
	}
	recovered := a.cluster.descendsFrom(e.ClusterID, e.Index)
	for i, gap := range c.restores {
		at := c.wall(gap.time)
		// A restore that the log's own cluster has made discards its past on purpose.
		deliberate := known.time <= at && (at < end.time || recovered && i < len(c.restores)-1)
		if gap.revision <= known.revision || deliberate {
			continue
		}
		from := *cmp.Or(gap.access, &mark{gap.backup.revision, c.wall(gap.backup.time)})
		if from.revision < known.revision || from.time < known.time {
			break
		}
		if e.Exact {
			return known.revision, recovered
		}
		return from.revision, recovered || from.time >= end.time
	}
	return known.revision, empty
}

// RecoveredFrom reports whether the state's cluster was recovered from another, directly or not.
func (a *Ancestry) RecoveredFrom(clusterID string) bool { return a.cluster.descendsFrom(clusterID, 0) }

// Began returns when the cluster was founded, or last recovered or restored. It is zero if that is unknown.
func (a *Ancestry) Began() time.Time {
	switch c := &a.clock; {
	case len(c.restores) > 0:
		return c.timeOf(c.restores[len(c.restores)-1].time)
	case len(c.eras) > 0:
		return c.timeOf(c.eras[0].start)
	}
	return time.Time{}
}

// Contradicts reports whether the state's own cluster cannot have reached an end on its way to this state.
// It reports false if a later restore has replaced that part of the history, which it does on purpose.
func (a *Ancestry) Contradicts(revision uint64, at time.Time) bool {
	c, end, last := &a.clock, endAt(revision, at), a.revision
	if gap := c.gapAbove(revision); gap != nil {
		// A cluster without a revision takes over the past of any backup, and discards nothing.
		if last = gap.backup.revision; last < revision || revision == 0 || a.replaced {
			return false
		}
	}
	return revision > last || c.misses(end, last)
}

// misses reports whether this history, which is unbroken from an end's revision up to the last, is known to
// have had another revision at the end's time.
func (c *clock) misses(end mark, last uint64) bool {
	return c.madeAfter(end) || end.revision < last && c.passedBefore(end)
}

func (c *clock) continues(own *cluster, id string, end mark) bool {
	if id == own.id {
		return slices.ContainsFunc(c.restores, func(g restoreGap) bool {
			return g.backup.revision >= end.revision && c.wall(g.backup.time) == end.time
		})
	}
	if skipped, _ := c.gapBefore(end); skipped != nil {
		return false
	}
	if end.revision == 0 { // a cluster that was started empty, between a disaster and the restore
		return true
	}
	gap := c.gapAbove(end.revision)
	if gap == nil || gap.backup.revision < end.revision || c.madeAfter(end) {
		return false
	}
	if c.wall(gap.backup.time) == end.time { // that very state, whose revision may have been unknown
		return true
	}
	passed := gap.backup.revision > end.revision
	if passed && c.passedBefore(end) { // the backup of an unrelated cluster
		return false
	}
	return c.wall(gap.backup.time) >= end.time || passed && own.descendsFrom(id, 0)
}

// gapAbove returns the first restore or recovery that continued above a revision, or nil.
func (c *clock) gapAbove(revision uint64) *restoreGap {
	if i := slices.IndexFunc(c.restores, func(g restoreGap) bool { return g.revision > revision }); i >= 0 {
		return &c.restores[i]
	}
	return nil
}

// madeAfter reports whether this history is known to have made the revision of an end only after its time.
func (c *clock) madeAfter(end mark) bool {
	if c.wentBackSince(end.revision) || end.time <= 0 || end.revision <= c.thinned {
		return false
	}
	st, exact := c.stampOf(end.revision)
	slack := ClockTolerance.Milliseconds()
	if !exact {
		slack += minute
	}
	return st.time != 0 && c.wall(st.time) > end.time+slack
}

// passedBefore reports whether this history, which has the revision after an end, is known to have made it
// before the end's time.
func (c *clock) passedBefore(end mark) bool {
	st, _ := c.stampOf(end.revision + 1)
	made := c.wall(st.time)
	return !c.wentBackSince(end.revision) && made != 0 && made < end.time-ClockTolerance.Milliseconds()
}

func (c *clock) wentBackSince(revision uint64) bool {
	return len(c.eras) > 1 && c.eras[len(c.eras)-1].revision >= revision
}
