package archive

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// manyBases returns the names in an archive with a base per minute. With holes, each folder lacks a segment.
func manyBases(n int, holes bool) map[string][]byte {
	names, parent, began := map[string][]byte{}, "", time.Now().UnixMilli()-int64(n)*60_000
	for i := range n {
		index, at := uint64(1+3*i), began+int64(i)*60_000
		f := &folder{cluster: "ONE", id: folderID("19990101T000000-A", i), parent: parent, fork: index}
		base := &object{folder: f, base: true, last: index, until: at}
		names[base.name()], parent = nil, f.id
		for _, n := range append(periodNotes(noteHeld, periods{{began, at}}), baseNote(base)) {
			names[n.nameIn(f)] = nil
		}
		for j := range uint64(3) {
			if at += 20_000; !holes || j != 1 {
				o := object{folder: f, after: index + j, last: index + j + 1, firstTime: at, lastTime: at, until: at}
				names[o.name()] = nil
			}
		}
	}
	return names
}

func BenchmarkSurvey(b *testing.B) {
	for _, holes := range []bool{false, true} {
		b.Run(fmt.Sprint("holes=", holes), func(b *testing.B) {
			s := &memoryStore{objects: manyBases(5000, holes)}
			for b.Loop() {
				a := must(Open(b.Context(), s))
				if lost := a.lost("ONE"); (len(lost) > 0) != holes {
					b.Fatalf("%d periods are lost", len(lost))
				}
				a.PlanPruning("ONE", time.Now().Add(-day))
			}
		})
	}
}

// listCounter counts the listings of the whole store.
type listCounter struct {
	*memoryStore
	listings atomic.Int64
}

func (s *listCounter) List(ctx context.Context, prefix string, visit func(string)) error {
	if prefix == "" {
		s.listings.Add(1)
	}
	return s.memoryStore.List(ctx, prefix, visit)
}

func TestLargeArchiveIsNotListedForEachBase(t *testing.T) {
	simulate(t, func(t *testing.T, _ *fakeCluster, s *memoryStore) {
		s.objects = manyBases(101, false)
		c := newCluster("TWO")
		counted := &listCounter{memoryStore: s}
		stop := start(t, c, counted, Options{Keep: 30 * day})
		before := counted.listings.Load()
		for range 2 {
			c.write(3, time.Minute)
			c.newBase()
		}
		if must(0, stop()); counted.listings.Load() != before {
			t.Errorf("got %d more listings, want none", counted.listings.Load()-before)
		}
		wantLoss(t, c, s, false)

		s.remove(matching(`^ONE/|/[\w-]+_00000[01][./]`))
		if a := s.open(); a.lost("TWO") == nil || a.settingsOf("TWO").keep != 30*day {
			t.Errorf("the newest folder lacks notes: got %q", s.names(""))
		}
	})
}

// Virtual time cannot go back, but until then, wrong clocks look like an outage.
func TestPruningWaitsAfterLeap(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		must(0, fourBases(t, c, s, Options{Keep: 2 * time.Hour, Interval: time.Minute})())
		time.Sleep(30 * day)
		archiveWrites(t, c, s, Options{}, 3)
		start(t, c, s, Options{})
		c.write(3, 30*time.Minute)
		wantAll(t, s.open(), c, 2)
		c.write(2, time.Hour)
		wantRefusal(t, s.open(), Target{Time: c.times[1]}, "does not have")
	})
}
