package archive

import (
	"context"
	"slices"
)

// This file tells from the names alone where the histories in an archive differ, so that it needs no cluster.

// An entryID identifies a log entry in a note, whose values have 62 bits.
type entryID struct{ index, hash uint64 }

func idOf(index, hash uint64) entryID { return entryID{index, hash >> 2} }

func (e entryID) note(kind noteKind) note { return note{kind, [4]int64{int64(e.index), int64(e.hash)}} }

func (n note) entry() entryID { return entryID{uint64(n.values[0]), uint64(n.values[1])} }

// proven is the third value of a [noteForeign]. Earlier releases omitted it, and also noted mere gaps.
const proven = 1

func foreignNote(e entryID) note {
	n := e.note(noteForeign)
	n.values[2] = proven
	return n
}

// end returns a span's last entry. Without a segment, its hash is unknown.
func (s *span) end() entryID {
	if len(s.segments) == 0 {
		return idOf(s.last, 0)
	}
	tip := s.segments[len(s.segments)-1]
	return idOf(tip.last, tip.hash)
}

// reached reports whether an entry is the end of a span, or once was.
func (s *span) reached(e entryID) bool {
	if e.index < s.after || e.index > s.last {
		return false
	}
	return e == s.end() || slices.ContainsFunc(s.segments, func(o *object) bool { return idOf(o.last, o.hash) == e })
}

// notesOnEnd returns the notes about the end of a span. They no longer apply once it has grown.
func (s *span) notesOnEnd(kind noteKind) []note {
	return filter(s.timeline.folders[0].notesOf(kind), func(n note) bool { return n.entry() == s.end() })
}

func (s *span) isSettled() bool { return s.notesOnEnd(noteSettled) != nil }

func (s *span) settle(ctx context.Context, store Store) error {
	return s.timeline.folders[0].addNotes(ctx, store, s.end().note(noteSettled))
}

// markLacked applies the notes with which archivers have named the spans that their cluster's log lacks.
func (a *Archive) markLacked() {
	for _, t := range a.timelines {
		for _, f := range t.folders {
			for _, n := range f.notesOf(noteForeign) {
				named := filter(a.spans, func(s *span) bool { return s.reached(n.entry()) })
				if slices.ContainsFunc(named, func(s *span) bool { return s.timeline == t }) {
					continue // t has branched off a folder of the archiver's timeline
				}
				for _, s := range named {
					s.compared = true
					if !slices.Contains(s.lackedBy, t) && a.isCredible(n, t, s) {
						s.lackedBy = append(s.lackedBy, t)
					}
				}
			}
		}
	}
}

// isCredible reports whether a timeline's note shows that it lacks a span. Earlier releases misjudged an end
// without a revision, so their notes about one count only if the names agree.
func (a *Archive) isCredible(n note, t *timeline, s *span) bool {
	sibling := t.cluster == s.timeline.cluster
	if !sibling && a.hasNoted(t.cluster, noteNeighbor, s.timeline.cluster) && !a.hasNoted(t.cluster, noteKin, s.timeline.cluster) {
		return false
	}
	hasRevision := func(o *object) bool { return o.last == n.entry().index && o.revision > 0 }
	if n.values[2] == proven || slices.ContainsFunc(s.objects, hasRevision) {
		return true
	}
	return sibling && slices.ContainsFunc(a.spans, func(other *span) bool { return other.timeline == t && s.isOutOfStep(other) })
}

// isOutOfStep reports whether another span had fewer entries after a span's last one was made, or more before.
func (s *span) isOutOfStep(other *span) bool {
	if len(s.segments) == 0 {
		return false
	}
	at := s.segments[len(s.segments)-1].lastTime
	return at != 0 && slices.ContainsFunc(other.objects, func(o *object) bool {
		return o.last < s.last && wentBack(o.until, at) || o.last > s.last && wentBack(at, o.until)
	})
}

// isDisputed reports whether a cluster with a span's own id was found to have another history.
func (s *span) isDisputed() bool {
	return slices.ContainsFunc(s.lackedBy, func(t *timeline) bool { return t.cluster == s.timeline.cluster })
}

// isContested reports whether another history of a span's cluster ran at the same time, as a clone does, and was
// not given up. Either may be the original. After a rollback, the time tells the histories apart.
func (a *Archive) isContested(s *span) bool {
	beganBefore := func(s, other *span) bool { return len(s.bases) > 0 && s.bases[0].until < other.until }
	return slices.ContainsFunc(a.spans, func(other *span) bool {
		return s.isSiblingOf(other) && beganBefore(s, other) && beganBefore(other, s) && s.differsFrom(other) && !a.isAbandoned(other.timeline)
	})
}

// isAbandoned reports whether a timeline is a branch that its cluster has given up.
func (a *Archive) isAbandoned(t *timeline) bool {
	return slices.ContainsFunc(a.spans, func(s *span) bool {
		return s.timeline == t && s.last == t.objects[len(t.objects)-1].last && s.isDisputed() && s.isSettled()
	})
}

// differsFrom reports whether two spans are known to belong to different histories.
func (s *span) differsFrom(other *span) bool {
	if slices.Contains(s.lackedBy, other.timeline) || slices.Contains(other.lackedBy, s.timeline) {
		return true
	}
	return s.isSiblingOf(other) && (s.outruns(other) || other.outruns(s))
}

func (s *span) isSiblingOf(other *span) bool {
	return s.timeline != other.timeline && s.timeline.cluster == other.timeline.cluster
}

// outruns reports whether a span has a higher revision at some entry than another has there or later.
func (s *span) outruns(other *span) bool {
	rest, revision := s.objects, int64(0)
	for _, o := range other.objects {
		for ; len(rest) > 0 && rest[0].last <= o.last; rest = rest[1:] {
			revision = max(revision, rest[0].revision)
		}
		if o.revision != unknownRevision && o.revision < revision {
			return true
		}
	}
	return false
}

// followsGap reports whether a span that begins after another's end is taken to continue it.
func (s *span) followsGap(older *span) bool {
	if s.timeline == older.timeline {
		return true
	}
	return !older.isDisputed() && !s.differsFrom(older) && !older.ranBeside(s)
}

// ranBeside reports whether a span was complete up to a time at which another already had later entries. That
// shows a clone whose archiver has left no note. A clock that was ahead can look the same, so it only makes a
// reader ask.
func (s *span) ranBeside(other *span) bool {
	if !s.isSiblingOf(other) || len(other.bases) == 0 || s.last >= other.after {
		return false
	}
	first := other.objects[0]
	clockBehind := wentBack(first.folder.started(), first.until)
	return !clockBehind && wentBack(s.until, other.bases[0].until)
}
