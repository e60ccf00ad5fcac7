package archive

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
)

func TestRetention(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, newCluster("OTHER"), s, Options{}, 0)
		s.objects["ONE/notes/readme.txt"] = nil
		foreign := s.names("")
		c.poll = 10 * time.Minute
		stop := start(t, c, s, Options{Interval: time.Hour, Keep: 36 * time.Hour})
		c.write(24, 4*time.Hour)
		must(0, stop())
		for _, name := range foreign {
			if _, found := s.objects[name]; !found {
				t.Errorf("%s was deleted", name)
			}
			delete(s.objects, name)
		}
		wantAll(t, s.open(), c, len(c.log)-8)
		if from := s.open().Ranges()[0].From; time.Since(from) > 66*time.Hour || !from.Equal(c.reported().From) {
			t.Errorf("the archive begins %v ago, and is reported as %+v; want at most a day more than the retention", time.Since(from), c.reported())
		}
	})
}

// Pruning keeps every moment in the window, even if its listing is incomplete. A restore that has listed
// the archive before still works.
func TestPruningKeepsWindow(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, whole *memoryStore) {
		for i := range 6 {
			archiveWrites(t, c, whole, Options{}, 3)
			if i%2 == 0 {
				c.purge()
			}
			if i == 2 {
				c.first = uint64(len(c.log))
			}
		}
		restorable := map[int]bool{}
		for i, at := range c.times {
			_, err := whole.open().Restore(t.Context(), Target{Time: at})
			restorable[i] = err == nil
		}
		random, deleted := rand.New(rand.NewPCG(1, 2)), 0
		for from := range c.times {
			s, listed := whole.clone(), whole.clone()
			for _, name := range whole.names("") {
				if random.IntN(4) < from%3 {
					delete(listed.objects, name)
				}
			}
			earlier, plan := s.open(), listed.open().PlanPruning("ONE", c.times[from])
			plan.store, deleted = s, deleted+plan.Objects
			must(0, plan.Apply(t.Context()))
			for i, later := from, s.open(); i < len(c.times); i++ {
				if restorable[i] {
					wantState(t, []*Archive{later, earlier}[i%2], Target{Time: c.times[i]}, c, i+1)
				}
			}
		}
		if deleted == 0 {
			t.Error("nothing was pruned")
		}
	})
}

func TestWrongClockPrunesNothing(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, skew := range map[string]time.Duration{"ahead": year, "behind": -year} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				start(t, c, s, Options{})
				for _, skew := range []time.Duration{0, skew, 0} {
					c.with(func() { c.skew = skew })
					c.purge()
				}
				wantState(t, s.open(), Target{Index: 1}, c, 1)
				wantState(t, s.open(), Target{}, c, len(c.log))
			})
		})
	}
}

func TestPruningRemovesPurgedValue(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		c.commit(put("secret", "hunter2"))
		stop := start(t, c, s, Options{})
		c.commit(put("secret", "hunter2 again"))
		c.commit(put("secret", "harmless"))
		c.purge()
		must(0, stop())
		s.objects[s.names(".base")[0]+"~123"] = []byte("an interrupted upload")
		if r := wantState(t, s.open(), Target{Index: 3}, c, 3); !strings.Contains(strings.Join(r.Warnings, ""), "precedes a purge") {
			t.Errorf("got the warnings %q, want one about the purge", r.Warnings)
		}
		if got := countWith(t, s.open(), "hunter2"); got != 2 || s.open().PlanPruning("ONE", c.times[0]).KeptPurge.IsZero() {
			t.Fatalf("%d objects have the value, want a base and a segment, and a warning", got)
		}
		plan := s.open().PlanPruning("ONE", time.Now())
		must(0, plan.Apply(t.Context()))
		if got := countWith(t, s.open(), "hunter2") + len(s.names("~123")); got != 0 || !plan.KeptPurge.IsZero() {
			t.Errorf("%d of %v still have the value", got, s.names(""))
		}
		wantState(t, s.open(), Target{}, c, len(c.log))
	})
}

// countWith counts the objects that hold a value of the key secret.
func countWith(t *testing.T, a *Archive, value string) (n int) {
	for _, o := range a.timelines[0].objects {
		must(0, a.read(t.Context(), o, func(plain io.Reader) error {
			var texts [][]byte
			if o.base {
				state := must(fsm.Restore(plain))
				for revision := range state.Revision() {
					kv, _, _ := state.GetAt([]byte("secret"), revision+1)
					texts = append(texts, kv.Value.Bytes())
				}
			} else {
				for _, r := range must(new(segmentDecoder).decode(o, must(io.ReadAll(plain)))) {
					texts = append(texts, r.Data)
				}
			}
			if slices.ContainsFunc(texts, func(text []byte) bool { return bytes.Contains(text, []byte(value)) }) {
				n++
			}
			return nil
		}))
	}
	return n
}

func TestPruningChecksItsBase(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		plan := s.open().PlanPruning("ONE", time.Now())
		if err := plan.Check(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.objects[s.names(".base")[0]][20] ^= 1
		wantError(t, plan.Check(t.Context()), "damaged")
	})
}

func TestUnfinishedBaseGoesWithNextOne(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		s.objects[(&object{folder: &folder{cluster: "ONE", id: "killed"}, base: true, until: time.Now().UnixMilli() - 1}).name()+"~1"] = nil
		archiveWrites(t, c, s, Options{}, 3)
		if got := s.names("~1"); got != nil {
			t.Errorf("%q is left", got)
		}
	})
}

func TestFullStoreIsPrunedFirst(t *testing.T) {
	for name, tt := range map[string]struct {
		free int
		gap  bool // before each old base
		left int  // bases
	}{"for a segment": {0, false, 3}, "for a base": {4, false, 3}, "of ended timelines": {0, true, 2}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				for range 3 {
					if c.write(1, time.Second); tt.gap {
						c.first = uint64(len(c.log))
					}
					archiveWrites(t, c, s, Options{}, 9)
					time.Sleep(4 * day)
				}
				b, inWindow := &versionedBucket{memoryStore: s}, len(c.log)-9
				b.quota.Store(int64(len(s.objects) + tt.free))
				c.write(1, time.Second)
				archiveWrites(t, c, b, Options{}, 1)
				wantAll(t, s.open(), c, inWindow)
				if wantLoss(t, c, s, false); !tt.gap && c.bases != 4 || len(s.names(".base")) != tt.left {
					t.Errorf("got %q, want %d bases", s.names(".base"), tt.left)
				}
			})
		})
	}
}
