package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A note is an empty object whose name records a fact, because the archiver may list objects but not read
// them. Earlier releases neither read nor delete notes.
type note struct {
	kind   noteKind
	values [4]int64 // those that the kind does not use are 0
}

type noteKind string

const (
	noteSettings noteKind = "settings" // see [settings.note]
	noteBase     noteKind = "stored"   // the folder had a base of this time
	noteHeld     noteKind = "held"     // this period could be restored
	noteReleased noteKind = "released" // this period was pruned, or its loss was accepted
	noteFuture   noteKind = "future"   // the cluster's clock leapt to this time, ahead of the archiver's

	noteCompared noteKind = "compared" // the archiver compares histories, which earlier releases did not
	noteForeign  noteKind = "foreign"  // this entry ended another timeline, and is not in this folder's history
	noteNeighbor noteKind = "neighbor" // the cluster with this hash of its id shares only the archive with this one
	noteKin      noteKind = "kin"      // this cluster has taken over the past of the one with this hash, but not its end
	noteSettled  noteKind = "settled"  // a cluster had this timeline up to this entry, or its loss was accepted
	noteChosen   noteKind = "chosen"   // instead of this last entry, a user has chosen this revision and time
)

// notePrefix sorts before all objects, and so before their delete markers.
const notePrefix = "0-"

func baseNote(base *object) note { return note{noteBase, [4]int64{base.until}} }

func futureNote(t int64) note { return note{noteFuture, [4]int64{t}} }

func periodNotes(kind noteKind, all []period) (notes []note) {
	for _, p := range all {
		notes = append(notes, note{kind, [4]int64{p.from, p.to}})
	}
	return notes
}

func (n note) period() period { return period{n.values[0], n.values[1]} }

func (n note) file() string {
	name := fmt.Sprintf("%s%s_%d_%d_%d_%d", notePrefix, n.kind, n.values[0], n.values[1], n.values[2], n.values[3])
	for strings.HasSuffix(name, "_0") {
		name = strings.TrimSuffix(name, "_0")
	}
	return name + ".note"
}

func (n note) nameIn(f *folder) string { return f.name() + "/" + n.file() }

// parseNote reports false for a name that no archiver has written.
func parseNote(file string) (n note, ok bool) {
	text, ok := strings.CutPrefix(file, notePrefix)
	if !ok {
		return n, false
	}
	fields := strings.SplitN(strings.TrimSuffix(text, ".note"), "_", 1+len(n.values))
	n.kind = noteKind(fields[0])
	for i, field := range fields[1:] {
		value, _ := strconv.ParseUint(field, 10, 62) // the comparison finds an error
		n.values[i] = int64(value)
	}
	return n, n.file() == file
}

func (f *folder) notesOf(kind noteKind) []note {
	return filter(f.notes, func(n note) bool { return n.kind == kind })
}

// noted returns the periods in a cluster's notes of one kind.
func (a *Archive) noted(cluster string, kind noteKind) (all []period) {
	for _, f := range a.foldersOf(cluster) {
		for _, n := range f.notesOf(kind) {
			all = append(all, n.period())
		}
	}
	return all
}

// A round is the third value of a period's note. One begins when a prune has failed: its held notes take
// back the releases of earlier rounds, because a locked bucket does not delete notes either.
func (n note) round() int64 { return n.values[2] }

func inRound(round int64, notes []note) []note {
	for i := range notes {
		notes[i].values[2] = round
	}
	return notes
}

// released returns the times that a cluster's archive has given up, and the current round.
func (a *Archive) released(cluster string) (all periods, round int64) {
	var held, released []note
	for _, f := range a.foldersOf(cluster) {
		held, released = append(held, f.notesOf(noteHeld)...), append(released, f.notesOf(noteReleased)...)
	}
	notes := slices.Concat(held, released)
	slices.SortStableFunc(notes, func(a, b note) int { return cmp.Compare(a.round(), b.round()) })
	for _, n := range notes {
		if round = n.round(); n.kind == noteReleased {
			all = all.with(n.period())
		} else {
			all = all.without(n.period())
		}
	}
	return all, round
}

// releaseNotes returns the notes that give up some of a cluster's times.
func (a *Archive) releaseNotes(cluster string, times periods) []note {
	_, round := a.released(cluster)
	return inRound(round, periodNotes(noteReleased, times))
}

// addNotes stores those notes that a listed folder lacks.
func (f *folder) addNotes(ctx context.Context, store Store, notes ...note) error {
	for _, n := range notes {
		if slices.Contains(f.notes, n) {
			continue
		}
		if err := store.Put(ctx, n.nameIn(f), strings.NewReader(""), 0); err != nil {
			return fmt.Errorf("cannot store a note: %w", err)
		}
		f.notes = append(f.notes, n)
	}
	return nil
}
