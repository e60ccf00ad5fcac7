package archive

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

const (
	// A leap is at least minLeap milliseconds in which the log has no time: the clock has skipped them, or
	// the cluster or the archiver was down. Otherwise each report makes an entry.
	minLeap = int64(2 * reportEvery / time.Millisecond)
	// maxInterval is the longest time between uploads, in milliseconds.
	maxInterval = int64(time.Hour / time.Millisecond)
)

func wentBack(from, to int64) bool { return to != 0 && to < from-fsm.ClockTolerance.Milliseconds() }

// An era is a part of a span in which the cluster's clock did not go back.
type era struct {
	after, last uint64  // it has the entries in (after, last]
	setback     period  // by which it began
	times       periods // that the clock showed
}

// A leap is a period that the clock may have skipped.
type leap struct {
	period
	era *era
	// hidden means that the period is a whole segment, because earlier releases did not end one at a leap.
	hidden bool
}

// explains returns how much of a setback the leap has caused or undone, or 0 if they seem unrelated.
func (l leap) explains(setback period) int64 {
	unrelated := setback.length() < minLeap || l.length() < setback.length()/2
	if unrelated || l.hidden && setback.length() < l.length()/2 {
		return 0
	}
	return l.overlap(setback).length()
}

// findEras returns the eras of a span's objects, from a base on. A clock that is wrong for a while leaps one
// way, and later the other. It has shown the times in between only once.
func findEras(objects []*object, base *object) []*era {
	eras, leaps := splitAtSetbacks(objects)
	for _, e := range eras {
		if related := filter(leaps, func(l leap) bool { return l.explains(e.setback) > 0 }); related != nil {
			l := slices.MaxFunc(related, func(a, b leap) int { return cmp.Compare(a.explains(e.setback), b.explains(e.setback)) })
			l.era.times = l.era.times.without(l.overlap(e.setback))
		}
	}
	eras = filter(eras, func(e *era) bool { return e.last >= base.last })
	eras[0].times = eras[0].times.without(earlierThan(base.until))
	return eras
}

func splitAtSetbacks(objects []*object) (eras []*era, leaps []leap) {
	e := &era{times: periods{{0, objects[0].until}}}
	var entryTime int64 // the latest in e
	for _, o := range objects {
		until := e.times.end()
		switch {
		case !o.hasEntries():
			leaps = appendLeap(leaps, leap{period: period{until + 1, o.until - 1}, era: e})
		case wentBack(entryTime, o.firstTime), wentBack(until, o.until):
			from := cmp.Or(o.firstTime, o.until)
			eras = append(eras, e)
			e, entryTime = &era{after: o.after, setback: period{from, until}, times: periods{{from, from}}}, 0
		default:
			leaps = appendLeap(leaps, leap{period: period{until + 1, o.firstTime - 1}, era: e})
		}
		if o.hasEntries() && o.until-o.firstTime > maxInterval+minLeap {
			leaps = append(leaps, leap{period{o.firstTime + 1, o.until - 1}, e, true})
		}
		if entryTime = max(entryTime, o.lastTime); o.base {
			entryTime = max(entryTime, o.until)
		}
		e.last, e.times[0].to = max(e.last, o.last), max(e.times.end(), o.until)
	}
	return append(eras, e), leaps
}

func appendLeap(leaps []leap, l leap) []leap {
	if l.length() < minLeap {
		return leaps
	}
	return append(leaps, l)
}

// markAhead finds the spans that ended while the clock was ahead: a later run has later entries with earlier
// times. The order of the runs tells that from a rollback of the members' disks.
func markAhead(spans []*span) {
	now := time.Now().UnixMilli()
	for _, next := range spans {
		started := next.objects[0].folder.started()
		began := max(started, slices.MinFunc(next.objects, func(a, b *object) int { return cmp.Compare(a.until, b.until) }).until)
		for _, s := range spans {
			if s.until <= began+minLeap || s.last >= next.after || s.timeline.cluster != next.timeline.cluster {
				continue
			}
			if s.differsFrom(next) { // the clock was right, and next is a clone
				continue
			}
			own := s.objects[0].folder.started()
			if archiverAhead := started <= now && now < own; own > started && !archiverAhead {
				continue
			}
			for i := len(s.objects) - 1; i >= 0 && s.objects[i].until > began; i-- {
				s.objects[i].precedes = began
			}
			s.trimAhead()
		}
	}
}

// trimAhead ends a span's times before the objects that [markAhead] has marked. Their revisions stay.
func (s *span) trimAhead() {
	wrong := period{s.until, s.until}
	for i := len(s.objects) - 1; i >= 0 && s.objects[i].precedes != 0; i-- {
		o := s.objects[i]
		if wrong.from, s.until = min(wrong.from, o.until), o.precedes-1; i > 0 {
			s.until = s.objects[i-1].until
		}
	}
	if s.until < wrong.from {
		s.ahead = s.ahead.with(wrong)
		for _, e := range s.eras {
			e.times = e.times.without(laterThan(s.until))
		}
	}
}

// shown returns the times for which a span has a state, and those for which it has several.
func (s *span) shown() (all, twice periods) {
	for _, e := range s.eras {
		twice, all = twice.with(e.times.within(all...)...), all.with(e.times...)
	}
	return all, twice
}

// skipped returns the leaps out of a past in which a span begins, and into a future in which it ends. No
// setback within the span explains them, and the cluster had other states at those times.
func (s *span) skipped() (all periods) {
	if len(s.bases) == 0 {
		return nil
	}
	f := s.bases[0].folder
	started := f.started()
	resumed := f.parent != "" && !strings.HasPrefix(f.parent, f.run()) // so it may begin with old entries
	behind := !resumed && slices.ContainsFunc(f.objects, func(o *object) bool { return !o.base && o.until < started-minLeap })
	eras, leaps := splitAtSetbacks(s.objects)
	for _, l := range leaps {
		fromPast := behind && l.era == eras[0] && l.has(started)
		corrected := slices.ContainsFunc(eras, func(e *era) bool { return e.after > l.era.after && l.explains(e.setback) > l.length()/2 })
		if fromPast || !corrected && s.leaptAhead(l.period) {
			all = all.with(l.period)
		}
	}
	return all
}

// leaptAhead reports whether a leap is known to be no outage: it ends in the future, or did when it was
// archived, or the cluster had a successor before its end.
func (s *span) leaptAhead(l period) bool {
	noted := func(f *folder) bool { return slices.Contains(f.notes, futureNote(l.to+1)) }
	succeeded := func(base *object) bool { return l.has(base.until) && base.revision > s.lastRevision() }
	return l.to > time.Now().UnixMilli()+minLeap || slices.ContainsFunc(s.timeline.folders, noted) || slices.ContainsFunc(s.timeline.others, succeeded)
}

// restorable returns the times that select one state, except those that a wrong clock has shown before the
// span began, or in the future.
func (s *span) restorable() periods {
	all, twice := s.shown()
	began, now := min(s.bases[0].until, s.bases[0].folder.started()), time.Now().UnixMilli()
	for began <= now && len(all) > 1 && all[0].to < began-minLeap {
		all = all[1:]
	}
	return all.without(twice...).without(s.skipped()...).without(laterThan(max(s.until, now)))
}

func (s *span) erasAt(t time.Time) []*era {
	return filter(s.eras, func(e *era) bool { return e.times.has(t.UnixMilli()) })
}

// checkClock refuses a time that the leaders' clocks have shown twice.
func (s *span) checkClock(t time.Time) error {
	if eras := s.erasAt(t); len(eras) > 1 {
		back := eras[1].setback
		return fmt.Errorf("%s is ambiguous, because the cluster's clock went back %v: give a revision", formatTime(t), period{back.to, back.from})
	}
	return nil
}
