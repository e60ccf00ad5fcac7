package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Target selects a state by at most one of Time, Revision and Index. The zero value is the newest state.
type Target struct {
	// Timeline is the id of a timeline or a cluster. It is needed only if several have the target.
	Timeline string
	Time     time.Time
	Revision *uint64
	Index    uint64 // of a log entry

	commands int  // how many commands of the entry at Index to apply; 0 for all
	era      *era // that has Time
}

// in returns the target with its era in a span, if that has one.
func (t Target) in(s *span) Target {
	if eras := s.erasAt(t.Time); eras != nil {
		t.era = eras[0]
	}
	return t
}

func (t Target) isNewest() bool { return t.Time.IsZero() && t.Revision == nil && t.Index == 0 }

func (t Target) describe() string {
	switch {
	case t.Revision != nil:
		return fmt.Sprintf("r%d", *t.Revision)
	case t.Index != 0:
		return fmt.Sprintf("entry %d", t.Index)
	case t.isNewest():
		return "the newest state"
	}
	return formatTime(t.Time)
}

// formatTime is exact, because a rounded end of a range might lie outside it.
func formatTime(t time.Time) string { return t.Local().Format("2006-01-02T15:04:05.999-07:00") }

// follows reports whether a replay from a base can reach the target.
func (t Target) follows(base *object) bool {
	switch {
	case t.Revision != nil:
		return uint64(base.revision) <= *t.Revision
	case t.Index != 0:
		return base.last <= t.Index
	case t.era != nil:
		return base.last <= t.era.after || base.last <= t.era.last && base.until <= t.Time.UnixMilli()
	}
	return t.isNewest()
}

// endsBy reports whether the target is known to be no later than the end of a segment.
func (t Target) endsBy(o *object) bool {
	switch {
	case t.Revision != nil:
		return o.revision != unknownRevision && *t.Revision <= uint64(o.revision)
	case t.Index != 0:
		return t.Index <= o.last
	}
	return t.era != nil && o.last > t.era.after && t.Time.UnixMilli() <= o.until
}

// mayHave reports whether a span may have the target. The newest state is in a span even if that lacks a
// base, so that an older state is not mistaken for it.
func (s *span) mayHave(t Target) bool {
	if !t.Time.IsZero() {
		return s.erasAt(t.Time) != nil && !s.skipped().has(t.Time.UnixMilli())
	}
	end := &object{last: s.last, revision: s.revision, until: s.until}
	return t.isNewest() || len(s.bases) > 0 && t.follows(s.bases[0]) &&
		(t.endsBy(end) || t.Revision != nil && s.revision == unknownRevision)
}

// choose returns the one span that has the target.
func (a *Archive) choose(ctx context.Context, t Target) (*span, error) {
	spans := a.spansOf(t.Timeline)
	switch {
	case len(a.spans) == 0:
		return nil, errors.New("the archive is empty: start keyval archive run, or give the same URL as to that command")
	case len(spans) == 0:
		return nil, withRanges(fmt.Errorf("the archive has no timeline or cluster %q", t.Timeline), a.spans)
	}
	var found []*span
	for _, s := range slices.Backward(spans) {
		if err := s.checkClock(t.Time); err != nil {
			return nil, withRanges(err, spans)
		}
		if s.mayHave(t) && !slices.ContainsFunc(found, func(newer *span) bool { return a.supersedes(ctx, newer, s, t) }) {
			found = slices.Insert(found, 0, s)
		}
	}
	switch {
	case len(found) == 0:
		return nil, withRanges(fmt.Errorf("the archive does not have %s", t.describe()), a.spans)
	case len(found) > 1:
		return nil, withRanges(fmt.Errorf("%s is ambiguous: choose one of %d timelines with -timeline", t.describe(), len(found)), spans)
	case a.isContested(found[0]) && slices.Contains([]string{"", found[0].timeline.cluster}, t.Timeline):
		return nil, withRanges(fmt.Errorf("%s is only in the timeline %s, which differs from another history of its cluster: choose one with -timeline", t.describe(), found[0].timeline.id()), spans)
	case len(found[0].bases) == 0:
		return nil, withRanges(fmt.Errorf("the entries after %d cannot be restored, because a base or a segment before them is missing: try again, or choose an earlier time", found[0].after), a.spans)
	}
	return found[0], nil
}

// supersedes reports whether an older span can be ignored in favor of a newer one: if it ended before the
// newer one began, or if both have the same history up to the target, as after two archivers ran at once.
func (a *Archive) supersedes(ctx context.Context, newer, older *span, t Target) bool {
	switch {
	case newer.timeline.cluster != older.timeline.cluster:
		return false
	case older.last <= newer.after:
		return t.Time.IsZero() && newer.followsGap(older) // a time is in both only if a clock has shown it twice
	case len(older.segments) == 0:
		return false
	}
	end := older.segments[len(older.segments)-1]
	if i := slices.IndexFunc(older.segments, t.in(older).endsBy); i >= 0 {
		end = older.segments[i]
	}
	i := slices.IndexFunc(newer.segments, func(o *object) bool { return o.last >= end.last })
	if i < 0 {
		return false
	}
	if o := newer.segments[i]; o.last == end.last {
		return o.hash == end.hash
	}
	for r, err := range a.records(ctx, newer.segments[i:i+1]) {
		if err == nil && r.Index == end.last {
			return entryHash(r.LogEntry) == end.hash
		}
	}
	return false // in doubt, the user chooses
}

// withRanges adds to an error what can be restored instead.
func withRanges(err error, spans []*span) error {
	var lines []string
	for _, r := range rangesOf(spans) {
		lines = append(lines, fmt.Sprintf("%s to %s (r%d to r%d), timeline %s of cluster %s", formatTime(r.From), formatTime(r.To), r.FirstRevision, r.LastRevision, r.Timeline, r.Cluster))
	}
	if len(lines) == 0 {
		return fmt.Errorf("%w; nothing can be restored until the archiver stores a base", err)
	}
	return fmt.Errorf("%w; these ranges can be restored: %s", &rangesError{err, rangesOf(spans)}, strings.Join(lines, "; "))
}

// A rangesError is an error in spite of which some ranges can be restored.
type rangesError struct {
	err    error
	ranges []Range
}

func (e *rangesError) Error() string { return e.err.Error() }
func (e *rangesError) Unwrap() error { return e.err }

// Summary shortens an error of [Archive.Verify] to the 512 bytes that a cluster stores. It ends with the newest
// times that can still be restored, which the web page shows in place of the archiver's range.
//
// The cluster stores it without a code, so the web page and [status.checkVerification] depend on its words.
func Summary(err error) string {
	const maxBytes, maxRanges = 512, 3
	e, ok := errors.AsType[*rangesError](err)
	if !ok {
		return err.Error()
	}
	var all periods
	for _, r := range e.ranges {
		all = all.with(period{r.From.UnixMilli(), r.To.UnixMilli()})
	}
	var times []string
	if len(all) > maxRanges {
		times, all = []string{"some earlier times"}, all[len(all)-maxRanges:]
	}
	for _, p := range all {
		times = append(times, formatTime(time.UnixMilli(p.from))+" to "+formatTime(time.UnixMilli(p.to)))
	}
	cause, end := e.Error(), "; it could restore "+strings.Join(times, ", ")
	return strings.ToValidUTF8(cause[:min(len(cause), maxBytes-len(end))], "") + end
}
