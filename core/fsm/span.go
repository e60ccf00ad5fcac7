//nolint:forbidigo // the history shows wall-clock times
package fsm

import (
	"slices"
	"sort"
	"time"

	"github.com/forkbikash/keyval/core/internal/rule"
)

const (
	// ClockTolerance is how far a leader's clock can be behind the history without turning it back.
	ClockTolerance = time.Second

	// longestPause is the longest pause in the writes that is more likely than a jump of the clock.
	longestPause = 180 * day

	maxEras     = 1024
	maxRestores = 1024
)

// Span is the revisions from First to Last, one of which was the newest at some time. What changed
// between them is unknown for that time.
type Span struct{ First, Last uint64 }

// era is a period in which the leaders' clocks did not go back. Its offset, a whole number of
// minutes, puts the times that the state records after those of all earlier eras.
type era struct {
	revision uint64 // the newest when it began
	start    int64  // by the leader's clock
	previous int64  // where the previous era ended, by its leader's clock
	offset   int64
}

// follow sets the clock to a leader's time, and begins an era if that is in the past.
func (c *clock) follow(wall int64, revision uint64) {
	if now := c.wall(c.now); wall > 0 && wall < now-ClockTolerance.Milliseconds() && !rule.Off(rule.ClockBack) {
		e := era{revision: revision, start: wall, previous: now, offset: (c.now/minute + 1 - wall/minute) * minute}
		c.eras = append(c.eras[max(0, len(c.eras)+1-maxEras):], e)
	}
	if len(c.eras) > 0 {
		wall += c.eras[len(c.eras)-1].offset
	}
	c.advance(wall, revision, maxMarks)
}

// wall converts a recorded time to that of the leader's clock. It returns 0 if the era is forgotten.
func (c *clock) wall(recorded int64) int64 {
	i := sort.Search(len(c.eras), func(i int) bool { return c.eras[i].start+c.eras[i].offset > recorded })
	if i == 0 {
		return 0
	}
	return recorded - c.eras[i-1].offset
}

// timeOf is like wall, but returns the zero time for none.
func (c *clock) timeOf(recorded int64) time.Time { return timeOf(c.wall(recorded)) }

// endOf returns the last time and revision of an era. Those of the current era still advance.
func (s *State) endOf(i int) (wall int64, revision uint64) {
	c := &s.clock
	if i == len(c.eras)-1 {
		return c.wall(c.now), s.revision
	}
	return c.eras[i+1].previous, c.eras[i+1].revision
}

// restoreGap is the restore of a backup. The history continues that of the backup, so it lacks the
// revisions and the times between the two.
type restoreGap struct {
	backup mark
	stamp
	discarded []period // see [State.discardedBy]
	access    *mark    // see [State.olderAccess]
}

// continueAt makes this state, which is that of a backup, continue at a later revision and time.
// Watchers are told of the gap. Before version 10, only the journal keeps the backup's changes.
func (s *State) continueAt(revision uint64, now int64, n *note, discarded []period) {
	c := &s.clock
	backup := mark{s.revision, c.now}
	if s.since(version9) && len(c.marks) > 0 {
		s.setTime(now) // the backup's last minute ends at its own revision
	}
	if !s.since(version10) || s.history.floor == s.history.next {
		s.history.forget(s.revision)
		s.history.oldest = revision
	}
	s.revision, s.history.resumed = revision, revision
	if s.setTime(now); s.since(version8) {
		c.stamp(s.revision, n)
	}
	if !s.since(version9) {
		return
	}
	c.restores = append(c.restores, restoreGap{backup, stamp{s.revision, c.now, n}, discarded, nil})
	if len(c.restores) > maxRestores { // the two oldest gaps become one
		merged := slices.Clone(c.restores[1:])
		merged[0].backup, merged[0].access = c.restores[0].backup, c.restores[0].access
		merged[0].discarded = mergePeriods(slices.Concat(c.restores[0].discarded, merged[0].discarded))
		c.restores = merged
	}
}

func (c *clock) describe(r *restoreGap) Restoration {
	return Restoration{
		Moment: Moment{r.revision, c.timeOf(r.time)}, Author: r.note.value().author,
		Backup: Moment{r.backup.revision, c.timeOf(r.backup.time)}, Foreign: len(r.discarded) > 0,
	}
}

// restoredAfter reports whether a backup was restored after a revision.
func (c *clock) restoredAfter(revision uint64) bool {
	return len(c.restores) > 0 && c.restores[len(c.restores)-1].revision > revision
}

// acrossRestore returns the revision that restored a backup of a revision, or else that revision.
func (c *clock) acrossRestore(revision uint64) uint64 {
	if i := slices.IndexFunc(c.restores, func(r restoreGap) bool { return r.backup.revision == revision }); i >= 0 {
		return c.restores[i].revision
	}
	return revision
}

// countBack returns the revision that precedes another by n, or 0. Revisions that a restore has skipped do
// not count. It ignores the restores up to oldest.
func (c *clock) countBack(revision, n, oldest uint64) uint64 {
	for _, r := range slices.Backward(c.restores) {
		if r.revision <= oldest || n <= revision-r.revision {
			break
		}
		revision, n = r.backup.revision, n-(revision-r.revision)-1
	}
	return revision - min(revision, n)
}

// skips reports whether restores lead from one revision to another without a change.
func (c *clock) skips(from, to uint64) bool {
	for _, r := range c.restores {
		if r.backup.revision <= from && from < min(r.revision, to) {
			from = r.revision
		}
	}
	return from >= to
}

// check returns an error unless the journal can describe a span.
func (c *clock) check(span Span) error {
	for i := range c.restores {
		if r := &c.restores[i]; r.hides(span) && !rule.Off(rule.RestoreGap) {
			return &RestoredError{c.describe(r)}
		}
	}
	if len(c.marks) == 0 || span.First < c.marks[0].revision {
		return c.tooEarly()
	}
	return nil
}

// SpanAt returns the revisions that may have been the newest at a time; 0 is the state before the
// first write. It is a single revision for a time in the recent history, unless the leaders' clocks
// went back and showed that time twice. The error is a *[BeforeHistoryError].
func (s *State) SpanAt(t time.Time) (Span, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	c, ms := &s.clock, t.UnixMilli()
	if r := c.discardedAt(ms); r != nil {
		return Span{r.backup.revision, r.revision}, nil
	}
	var shown, skipped []Span // by the eras whose clocks showed the time, or jumped over it
	for i, e := range c.eras {
		switch end, last := s.endOf(i); {
		case ms < e.start:
		case ms <= end || i == len(c.eras)-1:
			if span, jumped := s.spanInEra(i, ms); jumped {
				skipped = append(skipped, span)
			} else {
				shown = append(shown, span)
			}
		case end > c.wall(c.now)+day: // the present clock may be the wrong one
			shown = append(shown, Span{last, last})
		}
	}
	if len(shown) == 0 {
		if len(skipped) == 0 || ms < c.eras[0].start {
			return Span{}, c.tooEarly()
		}
		shown = skipped
	}
	all := shown[0]
	for _, span := range shown {
		all = Span{min(all.First, span.First), max(all.Last, span.Last)}
	}
	if rule.Off(rule.TimeSpan) {
		all.Last = all.First
	}
	return all, nil
}

// spanInEra resolves a time by the clock of one era.
//
// A clock that goes back by some amount has jumped forward by as much: earlier if it was ahead, or
// later if it is now behind. The jump looks like a pause in the writes. In a pause that is long
// enough, the time may therefore belong to any revision that the wrong clock has dated. jumped
// reports that the pause is taken for the jump, which needs an error of more than a day.
func (s *State) spanInEra(i int, wall int64) (span Span, jumped bool) {
	e := s.clock.eras[i]
	end, last := s.endOf(i)
	p := s.pauseAt(wall + e.offset)
	since, until := max(p.since-e.offset, e.start), min(p.until-e.offset, max(end, wall))
	span = Span{max(p.First, e.revision), min(p.Last, last)}
	for j, other := range s.clock.eras {
		otherEnd, _ := s.endOf(j)
		if ahead := end - other.start; j > i && other.start < until {
			long := until-since >= min(ahead, longestPause) // it may have jumped twice
			if long || since <= other.start {
				span.Last = s.clock.acrossRestore(last)
			}
			jumped = jumped || long && ahead > day
		}
		if behind := otherEnd - e.start; j < i && since < otherEnd {
			long := until-since >= min(behind, longestPause)
			if long || otherEnd <= until {
				span.First = e.revision
			}
			jumped = jumped || long && behind > day
		}
	}
	return span, jumped && p.certain
}

// pause is the time between the nearest known revisions around a recorded time.
type pause struct {
	Span
	since, until int64
	certain      bool // the history has no revision between them
}

func (s *State) pauseAt(t int64) pause {
	c := &s.clock
	p := s.pauseInStamps(t)
	for i := range c.restores {
		switch r := &c.restores[i]; {
		case t <= r.backup.time:
			p.First, p.Last = min(p.First, r.backup.revision), min(p.Last, r.backup.revision)
		case t < r.time:
			return pause{Span{r.backup.revision, r.revision}, r.backup.time, r.time, true}
		default:
			p.First = max(p.First, r.revision)
		}
	}
	p.certain = p.First == p.Last
	return p
}

// pauseInStamps uses the stamps if they reach back to t, and otherwise the marks and the journal.
func (s *State) pauseInStamps(t int64) pause {
	c := &s.clock
	p := pause{Span: Span{s.revision, s.revision}, until: max(t, c.now)}
	next := c.stamps.search(func(st *stamp) bool { return st.time > t })
	if next < c.stamps.len {
		st := c.stamps.at(next)
		p.Span, p.until = Span{st.revision - 1, st.revision - 1}, st.time
	}
	if next > 0 {
		p.since = c.stamps.at(next - 1).time
	}
	if next > 0 || c.stamps.len == 0 {
		return p
	}
	i := c.markAfter(t)
	p.First, p.since = c.marks[i-1].revision, c.marks[i-1].time
	if i < len(c.marks) && c.marks[i].revision <= p.Last {
		p.Last, p.until = c.marks[i].revision-1, c.marks[i].time
	}
	if p.First >= c.thinned && t/minute < p.until/minute { // the revisions up to the next mark share its minute
		p.Last = p.First
	}
	return s.journal.narrow(p, t)
}
