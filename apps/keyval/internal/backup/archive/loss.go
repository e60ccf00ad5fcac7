package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// Expect adds what a cluster knows about the archive to what [Archive.Verify] requires of it. Only the cluster
// can tell that the newest objects are gone, or all. Ask it before [Open].
func (a *Archive) Expect(cluster string, reported api.Archive) {
	a.reported[cluster] = reported
}

// AcceptLoss records that the missing restore points for which [Archive.Verify] fails are no longer expected.
// After [Archive.Compare], it otherwise gives up the entries that the cluster lacks, of one timeline. One call
// thus accepts only the loss that a verification has shown. It describes each loss.
func (a *Archive) AcceptLoss(ctx context.Context, timeline string) (accepted []string, err error) {
	for _, head := range a.checkedHeads(timeline) {
		lost := a.lost(head.cluster)
		if err := head.addNotes(ctx, a.store, a.releaseNotes(head.cluster, lost)...); err != nil {
			return accepted, err
		}
		for _, p := range lost {
			accepted = append(accepted, p.String())
		}
	}
	c := a.compared
	if c == nil || len(accepted) > 0 {
		return accepted, nil
	}
	lacking := filter(c.lacking, func(s *span) bool { return timeline == c.cluster || slices.Contains(a.spansOf(timeline), s) })
	if slices.ContainsFunc(lacking, func(s *span) bool { return s.timeline != lacking[0].timeline }) {
		return nil, withRanges(errors.New("the cluster lacks entries of several timelines: name one to give up with -timeline"), lacking)
	}
	for _, s := range lacking {
		if err := s.settle(ctx, a.store); err != nil {
			return accepted, err
		}
		c.lacking = slices.DeleteFunc(c.lacking, func(other *span) bool { return other == s })
		accepted = append(accepted, "in "+describeEnd(s.report()))
	}
	return accepted, nil
}

// checkedHeads returns the newest folder of each cluster whose losses fail the verification of a timeline.
// That of the running cluster covers the earlier ones, whose folders may be the only copy of their data.
func (a *Archive) checkedHeads(timeline string) (heads []*folder) {
	if _, running := a.reported[timeline]; running {
		timeline = ""
	}
	for _, s := range slices.Backward(a.spansOf(timeline)) {
		if !slices.ContainsFunc(heads, func(f *folder) bool { return f.cluster == s.timeline.cluster }) {
			heads = append(heads, s.timeline.folders[0])
		}
	}
	return heads
}

// lost returns the times that a cluster's archive should have, but lacks.
func (a *Archive) lost(cluster string) periods {
	return a.expected(cluster, a.settingsOf(cluster).keep, nil).without(timesOf(a.spansOf(cluster))...)
}

// lossError returns nil if nothing is lost. It is short, because it shares a report with other errors.
func lossError(lost periods) error {
	if len(lost) == 0 {
		return nil
	}
	which := "the restore points"
	if len(lost) > 1 {
		which = fmt.Sprintf("%d ranges of restore points", len(lost))
	}
	return fmt.Errorf("%s %v are missing, but were not pruned: check the store's mount and lifecycle rules; if they are lost, run keyval archive verify -accept-loss",
		which, period{lost[0].from, lost.end()})
}

func timesOf(spans []*span) periods {
	var all []period
	for _, s := range spans {
		shown, _ := s.shown()
		all = append(all, shown...)
	}
	return periods{}.with(all...)
}

// expected returns the times that a cluster's archive has or once had, including those that the caller
// knows of, unless they were released or have expired.
func (a *Archive) expected(cluster string, keep time.Duration, known periods) periods {
	var present, ahead periods // ahead is what a clock showed before it was corrected
	for _, s := range a.spansOf(cluster) {
		shown, _ := s.shown()
		present = append(present, shown.without(laterThan(s.until))...)
		ahead = ahead.with(shown.within(laterThan(s.until))...).with(s.ahead...)
	}
	claims := slices.Concat(known, a.noted(cluster, noteHeld), a.reportedTimes(cluster), a.holes(cluster))
	all := present.with(filter(claims, func(p period) bool { return !ahead.has(p.to) })...)
	released, _ := a.released(cluster)
	now := min(time.Now().UnixMilli(), all.end()) // nothing expires without an archiver
	return all.without(earlierThan(now - keep.Milliseconds())).without(released...).without(a.silentlyPruned(cluster)...)
}

// reportedTimes returns what a cluster believes to be restorable. It knows only the newest gap. A recovered
// cluster begins with the reports of its predecessor, whose folder may be deleted.
func (a *Archive) reportedTimes(cluster string) periods {
	r := a.reported[cluster]
	if r.From.IsZero() || len(a.spansOf(cluster)) == 0 && timesOf(a.spans).has(r.To.UnixMilli()) {
		return nil
	}
	from, others := r.From.UnixMilli(), filter(a.spans, func(s *span) bool { return s.timeline.cluster != cluster })
	return periods{{from, from}}.with(period{max(from, r.LastGap.UnixMilli()), r.To.UnixMilli()}).without(timesOf(others)...)
}

// holes returns the times that are missing within a cluster's timelines, because no archiver leaves any, and
// the first time of each folder that has only its notes left.
func (a *Archive) holes(cluster string) (all []period) {
	emptied := map[*folder][]uint64{} // their forks, by parent
	for _, f := range a.foldersOf(cluster) {
		if parent := a.parent(f); len(f.objects) == 0 {
			emptied[parent] = append(emptied[parent], f.fork)
		}
	}
	reached := map[*timeline]*span{}
	for _, s := range a.spansOf(cluster) {
		if len(s.bases) > 0 && slices.Contains(emptied[s.timeline.folders[0]], s.last) {
			all = append(all, period{s.until, s.until + 1})
		}
		if before := reached[s.timeline]; before != nil && before.last < s.after {
			all = append(all, period{before.until, s.until})
		} else if len(s.bases) > 0 {
			reached[s.timeline] = s
		}
	}
	return all
}

// silentlyPruned returns the times that were pruned without a note: by an earlier release, or without the
// permission to write. Unlike a lifecycle rule or a deleted folder, that removes exactly the objects before
// a base, and leaves their notes.
func (a *Archive) silentlyPruned(cluster string) (pruned periods) {
	spans := filter(a.spansOf(cluster), func(s *span) bool { return len(s.bases) > 0 })
	if len(spans) == 0 {
		return nil
	}
	s := slices.MinFunc(spans, func(a, b *span) int { return cmp.Compare(a.bases[0].until, b.bases[0].until) })
	base, root := s.bases[0], s.timeline.folders[len(s.timeline.folders)-1]
	if s.after == base.last && root.parent != "" { // the segment with the base's own entry is gone
		return nil
	}
	for _, f := range a.foldersOf(cluster) {
		if slices.ContainsFunc(f.objects, func(o *object) bool { return o.last < base.last && o.until <= base.until }) {
			return nil
		}
		for _, n := range f.notesOf(noteBase) {
			pruned = pruned.with(period{n.values[0], base.until - 1})
		}
	}
	fromArchiver := func(n note) bool { return n.kind != noteSettled && n.kind != noteChosen }
	if base.folder.isWholeRun() && !slices.ContainsFunc(base.folder.notes, fromArchiver) { // there may never have been notes
		return pruned.with(earlierThan(base.until))
	}
	return pruned
}
