package archive

import (
	"context"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

// remove deletes objects behind the archiver's back.
func (s *memoryStore) remove(match func(name string) bool) {
	for _, name := range filter(s.names(""), match) {
		must(0, s.Delete(s.t.Context(), name))
	}
}

func matching(pattern string) func(string) bool { return regexp.MustCompile(pattern).MatchString }

// pruneAsBefore deletes what b694278f does for a timeline's nth base.
func (s *memoryStore) pruneAsBefore(n int, pause time.Duration) {
	all := s.open().spans[0]
	for _, o := range append(all.bases, all.segments...) {
		if o.last < all.bases[n].last {
			must(0, s.Delete(s.t.Context(), o.name()))
			time.Sleep(pause)
		}
	}
}

// flatten gives the archive the layout of b694278f. Each run must have begun a timeline.
func (s *memoryStore) flatten() {
	s.remove(matching(`note$`))
	for name, data := range s.clone().objects {
		f := parseFolder(path.Dir(name))
		delete(s.objects, name)
		s.objects[path.Join(f.cluster, f.run(), path.Base(name))] = data
	}
}

// openExpecting lists an archive as keyval archive verify does.
func openExpecting(c *fakeCluster, s *memoryStore) *Archive {
	reported, a := c.reported(), s.open()
	a.Expect(c.state.ClusterID(), reported)
	return a
}

func reportsLoss(c *fakeCluster) bool { return strings.Contains(c.reported().Error, "were not pruned") }

func wantLoss(t *testing.T, c *fakeCluster, s *memoryStore, want bool) {
	t.Helper()
	if _, err := openExpecting(c, s).Verify(t.Context(), "", false); (err != nil) != want || reportsLoss(c) != want {
		t.Fatalf("got the verification %v and the report %q, want a loss: %v", err, c.reported().Error, want)
	}
}

// fourBases starts an archiver, which fills the folders 0 to 3.
func fourBases(t *testing.T, c *fakeCluster, s Store, o Options) (stop func() error) {
	c.poll = 30 * time.Second
	stop = start(t, c, s, o)
	for range 3 {
		c.write(3, time.Minute)
		c.newBase()
	}
	c.write(3, time.Minute)
	return stop
}

func TestReportsLossUntilAccepted(t *testing.T) {
	for name, tt := range map[string]struct {
		pattern string
		offline bool // the archive alone shows it
	}{
		"oldest folders": {`/[\w-]+_00000[01][./]`, true},
		"oldest objects": {`/[\w-]+_00000[01]\b.*/00`, true},
		"oldest base":    {`/[\w-]+_000000/.*base$`, true},
		"all bases":      {`base$`, true},
		"middle folder":  {`/[\w-]+_000001\.`, true},
		"middle segment": {`/0+2_0+3_`, true},
		"newest objects": {`/[\w-]+_000003\..*/00`, true},
		"newest folder":  {`/[\w-]+_000003\.`, false},
		"everything":     {``, false},
	} {
		for _, archiver := range []string{"running", "down"} {
			t.Run(name+"/"+archiver, func(t *testing.T) {
				simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
					stop := fourBases(t, c, s, Options{})
					if wantLoss(t, c, s, false); archiver == "down" {
						must(0, stop())
						c.first = uint64(len(c.log))
					}
					s.remove(matching(tt.pattern))
					_, online := openExpecting(c, s).Verify(t.Context(), "", false)
					if _, offline := s.open().Verify(t.Context(), "", false); online == nil || tt.offline && offline == nil {
						t.Fatalf("got %v, and %v without the cluster; want errors", online, offline)
					}
					if archiver == "down" {
						stop = start(t, c, s, Options{Plaintext: true, ServerEncryption: new(false)})
					}
					c.write(13, 5*time.Minute)
					wantLoss(t, c, s, true)

					must(0, stop())
					c.report = api.Archive{}
					start(t, c, s, Options{})
					c.write(1, time.Minute)
					wantLoss(t, c, s, true)

					must(openExpecting(c, s).AcceptLoss(t.Context(), ""))
					c.with(func() { c.verification.Verified = time.Now() })
					c.write(3, time.Minute)
					wantLoss(t, c, s, false)
				})
			})
		}
	}
}

func TestLossEnds(t *testing.T) {
	for name, end := range map[string]func(c *fakeCluster, s, before *memoryStore){
		"expired": func(c *fakeCluster, _, _ *memoryStore) { c.write(2, time.Hour) },
		"returned": func(_ *fakeCluster, s, before *memoryStore) {
			s.mu.Lock()
			defer s.mu.Unlock()
			maps.Copy(s.objects, before.objects)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				fourBases(t, c, s, Options{Keep: 2 * time.Hour})
				before := s.clone()
				s.remove(matching(`/[\w-]+_000000/`))
				c.write(3, time.Minute)
				wantLoss(t, c, s, true)
				end(c, s, before)
				c.write(13, 5*time.Minute)
				wantLoss(t, c, s, false)
			})
		})
	}
}

func TestPruningIsNoLoss(t *testing.T) {
	prune := func(s *memoryStore) { must(0, s.open().PlanPruning("ONE", time.Now()).Apply(s.t.Context())) }
	for name, prune := range map[string]func(*memoryStore){
		"by this release":       prune,
		"by an earlier release": func(s *memoryStore) { s.pruneAsBefore(2, time.Second) },
		"without writing": func(s *memoryStore) {
			s.setFault(down)
			prune(s)
			s.setFault(nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				stop := fourBases(t, c, s, Options{Interval: time.Second})
				must(0, stop())
				c.poll = time.Second
				time.AfterFunc(1500*time.Millisecond, func() { start(t, c, s, Options{}) }) // during a slow prune
				prune(s)
				for range 4 {
					wantLoss(t, c, s, false)
					c.write(1, 30*time.Second)
				}
				if left := filter(s.names(""), matching(`/[\w-]+_000000/`)); left != nil {
					t.Errorf("%q is left", left)
				}
			})
		})
	}
}

// retainingStore refuses to delete some objects.
type retainingStore struct {
	*memoryStore
	retains func(name string) bool
}

func (s retainingStore) Delete(ctx context.Context, name string) error {
	if s.retains(name) {
		return fs.ErrPermission
	}
	return s.memoryStore.Delete(ctx, name)
}

func TestRefusedPruningHidesNoLoss(t *testing.T) {
	for name, retained := range map[string]string{"all": ``, "the newer folders": `/[\w-]+_00000[123]\.`} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				must(0, fourBases(t, c, s, Options{})())
				for range 2 {
					a := must(Open(t.Context(), retainingStore{s, matching(retained)}))
					wantError(t, a.PlanPruning("ONE", time.Now()).Apply(t.Context()), "cannot delete")
					wantLoss(t, c, s, false)
				}
				damaged := s.clone()
				delete(damaged.objects, s.names(".base")[0])
				_, err := damaged.open().Verify(t.Context(), "", false)
				wantError(t, err, "were not pruned")
				must(damaged.open().AcceptLoss(t.Context(), ""))
				wantLoss(t, c, damaged, false)

				must(0, s.open().PlanPruning("ONE", time.Now()).Apply(t.Context()))
				wantLoss(t, c, s, false)
			})
		})
	}
}

func TestLossInArchiveOfEarlierRelease(t *testing.T) {
	simulate(t, func(t *testing.T, _ *fakeCluster, _ *memoryStore) {
		for _, lost := range []bool{false, true} {
			c, s := newCluster("ONE"), newStore(t)
			must(0, fourBases(t, c, s, Options{})())
			if s.flatten(); lost {
				s.remove(matching(`/0+[1-3]_`))
			} else {
				s.pruneAsBefore(2, 0)
			}
			archiveWrites(t, c, s, Options{}, 3)
			wantLoss(t, c, s, lost)
		}
	})
}

func TestRefilledEndIsNoLoss(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		must(0, fourBases(t, c, s, Options{})())
		s.remove(matching(`/[\w-]+_000003\..*/00`))
		wantRefusal(t, s.open(), Target{}, "newest restore points.* are missing")
		archiveWrites(t, c, s, Options{}, 5)
		wantLoss(t, c, s, false)
	})
}

func TestDeletingEarlierClusterIsNoLoss(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		recovered := newCluster("TWO")
		recovered.report = c.report
		start(t, recovered, s, Options{})
		s.remove(matching(`^ONE/`))
		recovered.purge()
		wantLoss(t, recovered, s, false)
	})
}

func TestPartialLossOfEarlierCluster(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		must(0, fourBases(t, c, s, Options{})())
		empty := newCluster("TWO")
		_, err := openExpecting(empty, s).Verify(t.Context(), "TWO", false)
		wantError(t, err, "only other clusters.*start the archiver")
		archiveWrites(t, empty, s, Options{}, 1)
		s.remove(matching(`^ONE/[\w-]+_000000/.*base$`))
		_, err = openExpecting(empty, s).Verify(t.Context(), "TWO", false)
		wantError(t, err, "^cluster ONE: .* were not pruned")
		must(s.open().Verify(t.Context(), "TWO", false))
		must(openExpecting(empty, s).AcceptLoss(t.Context(), "TWO"))
		wantLoss(t, empty, s, false)
	})
}
