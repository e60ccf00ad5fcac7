package archive

import (
	"slices"
	"testing"
	"time"
)

func TestAnchorIgnoresWrongClock(t *testing.T) {
	future := time.Now().Add(day).UnixMilli()
	first := &object{base: true, last: 1, until: 1000}
	for name, tt := range map[string]struct {
		later []*object
		want  uint64
	}{
		"a later base":                 {[]*object{{base: true, last: 5, until: 5000}}, 5},
		"its clock was ahead":          {[]*object{{base: true, last: 5, until: 5000, precedes: 3000}}, 1},
		"its clock was set back":       {[]*object{{last: 3, firstTime: 7000, until: 7000}, {base: true, last: 5, until: 5000}}, 1},
		"an earlier time is yet ahead": {[]*object{{last: 3, firstTime: future, until: future}, {base: true, last: 5, until: 5000}}, 5},
	} {
		all := &timeline{objects: append([]*object{first}, tt.later...)}
		if got := all.anchor(time.UnixMilli(6000)).last; got != tt.want {
			t.Errorf("%s: got the base at entry %d, want %d", name, got, tt.want)
		}
	}
}

func TestPruningKeepsTimelineThatWasWrittenLast(t *testing.T) {
	lineAt := func(id string, index uint64, until int64) *timeline {
		f := &folder{cluster: "ONE", id: id}
		f.objects = []*object{{folder: f, base: true, after: index, last: index, until: until}}
		return &timeline{cluster: "ONE", folders: []*folder{f}, objects: f.objects}
	}
	a := &Archive{timelines: []*timeline{lineAt("first", 1, 5000), lineAt("last", 9, 1000)}} // its clock is behind
	if got := a.PlanPruning("ONE", time.Now()).anchors; len(got) != 2 {
		t.Errorf("got %d timelines, want both", len(got))
	}
}

func TestPruningLeavesUploadsInProgress(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		before := time.Now()
		archiveWrites(t, c, s, Options{}, 3)
		for cluster, at := range map[string]time.Time{"ONE": time.Now(), "OTHER": before.Add(-time.Second)} {
			s.objects[(&object{folder: &folder{cluster: cluster, id: "running"}, base: true, until: at.UnixMilli()}).name()+"~1"] = nil
		}
		must(0, s.open().PlanPruning("ONE", time.Now()).Apply(t.Context()))
		if got := s.names("~1"); len(got) != 2 {
			t.Errorf("got %q, want the newer upload and that of the other cluster", got)
		}
	})
}

func TestPruningChecksEachBase(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		must(0, fourBases(t, c, s, Options{})())
		bases := s.open().spans[0].bases
		s.objects[bases[1].name()][20] ^= 1
		wantError(t, (&Pruning{store: s, anchors: []object{*bases[0], *bases[1]}}).Check(t.Context()), "damaged")
	})
}

// The segment that ends at the anchor can go only if the anchor's folder repeats it, and it tells of no purge.
func TestWhichSegmentIsARemnant(t *testing.T) {
	for _, tt := range []struct{ repeated, purge, want bool }{{true, false, true}, {true, true, false}, {false, false, false}} {
		newer, older := new(folder), new(folder)
		anchor := &object{folder: newer, base: true, last: 5}
		if newer.objects = []*object{anchor}; tt.repeated {
			newer.objects = append(newer.objects, &object{folder: newer, last: 5})
		}
		all := &timeline{folders: []*folder{newer, older}}
		if got := all.isRemnant(&object{folder: older, last: 5, purge: tt.purge}, anchor); got != tt.want {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}

// The newest folder has the archiver's settings, even before its first object.
func TestPruningKeepsNotesOfNewestFolder(t *testing.T) {
	older, head := &folder{id: "a", notes: []note{{kind: noteSettings}}}, &folder{id: "b", notes: []note{{kind: noteSettings}}}
	p := &Pruning{head: head}
	p.deleteOthers([]*folder{older, head}, nil)
	if want := []string{older.notes[0].nameIn(older)}; !slices.Equal(p.remnants, want) {
		t.Errorf("got %q deleted, want %q", p.remnants, want)
	}
}
