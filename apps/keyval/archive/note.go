package archive

import (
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
)

// notePrefix sorts before all objects, and so before their delete markers.
const notePrefix = "0-"

func baseNote(base *object) note { return note{noteBase, [4]int64{base.until}} }

func periodNotes(kind noteKind, all []period) (notes []note) {
	for _, p := range all {
		notes = append(notes, note{kind, [4]int64{p.from, p.to}})
	}
	return notes
}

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
			all = append(all, period{n.values[0], n.values[1]})
		}
	}
	return all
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
