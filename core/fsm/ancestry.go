package fsm

import (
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
		gap := restoreGap{backup: markOf(r.GetBackup()), stamp: stamp{revision: r.GetStamp().GetRevision(), time: r.GetStamp().GetTimeMs()}}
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

// Contradicts reports whether the state's own cluster cannot have reached an end on its way to this state.
// It reports false if a later restore has replaced that part of the history, which it does on purpose.
func (a *Ancestry) Contradicts(revision uint64, at time.Time) bool {
	c, end, last := &a.clock, endAt(revision, at), a.revision
	if gap := c.gapAbove(revision); gap != nil {
		if last = gap.backup.revision; last < revision || a.replaced {
			return false
		}
	}
	return revision > last || c.madeAfter(end) || revision < last && c.passedBefore(end)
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
