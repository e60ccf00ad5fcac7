package archive

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
)

// writeLarge commits n entries, of which three fill a segment.
func (c *fakeCluster) writeLarge(n int, pause time.Duration) {
	for range n {
		c.commit(put("large", strings.Repeat("x", segmentBytes/3)))
		time.Sleep(pause)
	}
}

// recovered returns the cluster that keyval recover makes of the disks at an index.
func (c *fakeCluster) recovered(index int) *fakeCluster {
	next := c.copyAt(index)
	next.recover("TWO")
	return next
}

func (c *fakeCluster) recover(id string) {
	index := uint64(len(c.log) + 1)
	c.state.ForceNewCluster(index, 1, time.Now(), id, "node")
	c.log = append(c.log, api.LogEntry{Index: index, Term: 1, Type: uint8(raft.LogConfiguration)})
	c.sums, c.times = append(c.sums, c.state.Summary()), append(c.times, time.Now())
	c.compact()
}

// rebuilt returns a new cluster that has restored a backup from an index.
func (c *fakeCluster) rebuilt(index int) *fakeCluster {
	next := newCluster("TWO")
	next.restore(c.copyAt(index).state)
	return next
}

func (s *memoryStore) rename(pattern, replacement string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	re, renamed := regexp.MustCompile(pattern), map[string][]byte{}
	for name, data := range s.objects {
		renamed[re.ReplaceAllString(name, replacement)] = data
	}
	s.objects = renamed
}

// withoutRevisions removes the revisions from the names of the segments that end after an index, as if the
// archiver had been catching up.
func (s *memoryStore) withoutRevisions(after uint64) {
	for _, span := range s.open().spans {
		for _, o := range filter(span.segments, func(o *object) bool { return o.last > after }) {
			unknown := *o
			unknown.revision = unknownRevision
			s.rename(regexp.QuoteMeta(o.name()), unknown.name())
		}
	}
}

// withoutProofs gives the notes about foreign ends the form that they had in 514f6b48.
func (s *memoryStore) withoutProofs() { s.rename(`(0-foreign_\d+_\d+)_1\.note`, "$1.note") }

// killedUnderLoad returns the archive of an archiver that was killed after 12 more writes, each in a segment of
// its own. Those after the entry named have no revision.
func killedUnderLoad(t *testing.T, c *fakeCluster, s *memoryStore, named uint64, pause time.Duration) *memoryStore {
	t.Helper()
	stop := start(t, c, s, Options{Interval: 100 * time.Millisecond})
	c.write(12, pause)
	killed := s.clone()
	must(0, stop())
	killed.withoutRevisions(named)
	return killed
}

// sequels return a cluster that has all entries of another, but not in its log.
func sequels() map[string]func(*fakeCluster) *fakeCluster {
	return map[string]func(*fakeCluster) *fakeCluster{
		"gap":       func(c *fakeCluster) *fakeCluster { return c.copyAt(len(c.log)) },
		"recovered": func(c *fakeCluster) *fakeCluster { return c.recovered(len(c.log)) },
		"rebuilt":   func(c *fakeCluster) *fakeCluster { return c.rebuilt(len(c.log)) },
		"recovered twice": func(c *fakeCluster) *fakeCluster {
			next := c.recovered(len(c.log))
			time.Sleep(time.Second)
			next.recover("THREE")
			return next
		},
	}
}

// wantNoAlarm starts an archiver after a gap, and checks that nothing takes that for another history.
func wantNoAlarm(t *testing.T, c *fakeCluster, s *memoryStore) {
	t.Helper()
	c.write(2, time.Second)
	c.compact()
	stop := start(t, c, s, Options{})
	wantLacking(t, c, s, "")
	must(s.open().Verify(t.Context(), "", false))
	wantState(t, s.open(), Target{Timeline: c.state.ClusterID()}, c, len(c.log))
	must(0, stop())
}

func TestFullSegmentNamesItsRevision(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{Interval: time.Hour})
		c.writeLarge(3, time.Second)
		if got := s.open().spans[0]; got.last != 4 || got.revision != 3 {
			t.Errorf("got the revision %d at entry %d, want 3 at 4", got.revision, got.last)
		}
	})
}

// A killed archiver leaves the objects that it had stored before any one of its uploads.
func TestKilledArchiverCausesNoAlarm(t *testing.T) {
	for name, sequel := range sequels() {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				var order []string
				s.setFault(func(name string) (bool, error) {
					order = append(order, name)
					return true, nil
				})
				o := Options{Interval: time.Hour}
				stop := start(t, c, s, o)
				c.writeLarge(3, 2*time.Second)
				must(0, stop())
				c.writeLarge(5, 2*time.Second) // the next run catches up
				stop = start(t, c, s, o)
				c.write(1, 2*time.Second)
				must(0, stop())
				if !slices.ContainsFunc(order, matching("_-1_")) {
					t.Fatalf("got %q, want a segment without a revision", order)
				}
				for i := range order {
					left := s.clone()
					left.remove(func(name string) bool { return slices.Contains(order[i+1:], name) })
					wantNoAlarm(t, sequel(c), left)
				}
			})
		})
	}
}

func TestEndWithoutRevisionIsNoAlarm(t *testing.T) {
	for name, sequel := range sequels() {
		for _, named := range []uint64{1, 4} {
			t.Run(fmt.Sprint(name, " ", named), func(t *testing.T) {
				simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
					s = killedUnderLoad(t, c, s, named, time.Second)
					wantNoAlarm(t, sequel(c), s)
				})
			})
		}
	}
}

func TestDeliberateRestoreIsNoAlarm(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *fakeCluster, *memoryStore){
		"among the entries without a revision": func(t *testing.T, c *fakeCluster, s *memoryStore) {
			stop := start(t, c, s, Options{Interval: time.Second})
			c.write(4, time.Second)
			c.restore(c.copyAt(2).state)
			c.write(4, time.Second)
			must(0, stop())
			s.withoutRevisions(4)
			wantNoAlarm(t, c.rebuilt(len(c.log)), s)
		},
		"after the archive's end, and before a recovery": func(t *testing.T, c *fakeCluster, s *memoryStore) {
			archiveWrites(t, c, s, Options{}, 4)
			c.restore(c.copyAt(2).state)
			c.write(1, time.Second)
			wantNoAlarm(t, c.recovered(len(c.log)), s)
		},
		"into an empty cluster": func(t *testing.T, c *fakeCluster, s *memoryStore) {
			c.write(3, time.Minute)
			empty := newCluster("TWO")
			archiveWrites(t, empty, s, Options{}, 0)
			empty.restore(c.state)
			wantNoAlarm(t, empty, s)
		},
	} {
		t.Run(name, func(t *testing.T) { simulate(t, test) })
	}
}

func TestLossIsFoundWithoutRevisionAtEnd(t *testing.T) {
	rolledBack := func(index int, compact bool) func(*fakeCluster) *fakeCluster {
		return func(c *fakeCluster) *fakeCluster {
			next := c.copyAt(index)
			if next.write(20, time.Second); compact {
				next.compact()
			}
			return next
		}
	}
	for name, tt := range map[string]struct {
		named    uint64
		disaster func(*fakeCluster) *fakeCluster
	}{
		"rolled back":               {4, rolledBack(8, false)},
		"rolled back and compacted": {4, rolledBack(2, true)},
		"empty":                     {4, func(*fakeCluster) *fakeCluster { return newCluster("TWO") }},
		"recovered far behind":      {4, func(c *fakeCluster) *fakeCluster { return c.recovered(2) }},
		"recovered just behind":     {10, func(c *fakeCluster) *fakeCluster { return c.recovered(12) }},
		"recovered, only a base":    {1, func(c *fakeCluster) *fakeCluster { return c.recovered(8) }},
		"rebuilt behind":            {4, func(c *fakeCluster) *fakeCluster { return c.rebuilt(8) }},
		"rolled back and recovered": {4, func(c *fakeCluster) *fakeCluster { return rolledBack(2, false)(c).recovered(22) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				s = killedUnderLoad(t, lost, s, tt.named, 300*time.Millisecond)
				time.Sleep(2 * time.Second)
				timeline, c := s.open().Ranges()[0].Timeline, tt.disaster(lost)
				start(t, c, s, Options{Interval: time.Second})
				wantLacking(t, c, s, timeline)
				reported := c.reported().Earlier
				if membersDismiss(t, c, reported) {
					t.Errorf("the members do not show the report %+v", reported)
				}
				c.restore(must(s.open().Restore(t.Context(), Target{Timeline: timeline})).State)
				if !membersDismiss(t, c, reported) {
					t.Errorf("the members show the report %+v after the restore", reported)
				}
				c.write(2, time.Second)
				wantLacking(t, c, s, "")
			})
		})
	}
}

func TestVerificationFindsRollbackAmongEntriesWithoutRevision(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		s = killedUnderLoad(t, lost, s, 4, time.Second)
		timeline, c := s.open().Ranges()[0].Timeline, lost.copyAt(8)
		c.write(20, time.Second)
		c.compact()
		start(t, c, s, Options{})
		_, err := openCompared(c, s).Verify(t.Context(), "ONE", false)
		wantError(t, err, "entries that the cluster lacks, in the timeline "+timeline)

		c.with(func() { c.verification = api.Archive{Verified: time.Now(), VerifyError: err.Error()} })
		c.write(4, surveyEvery/2)
		if got := must(c.Archives(t.Context()))[0]; got.VerifyError == "" {
			t.Error("the archiver has withdrawn the verification's failure")
		}
		accept(t, c, s)
		wantLacking(t, c, s, "")
	})
}

// membersDismiss applies the rule by which members end a warning without the archiver.
func membersDismiss(t *testing.T, c *fakeCluster, e api.EarlierCluster) bool {
	t.Helper()
	return must(readAncestry(t.Context(), c)).Continues(e.ClusterID, e.Revision, e.Time)
}

// 514f6b48 took an end without a revision for another history, and noted and reported that.
func TestFalseAlarmOfLastReleaseEnds(t *testing.T) {
	for name, sequel := range sequels() {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, old *fakeCluster, s *memoryStore) {
				s = killedUnderLoad(t, old, s, 4, time.Second)
				misjudged, c, o := s.open().spans[0], sequel(old), Options{Keep: time.Hour}
				c.write(2, time.Second)
				c.compact()
				archiveWrites(t, c, s, o, 2)
				s.remove(matching("/0-settled"))
				must(0, s.open().spans[1].timeline.folders[0].addNotes(t.Context(), s, misjudged.end().note(noteForeign)))
				c.report.Earlier = misjudged.report()

				must(s.open().Verify(t.Context(), "", false))
				wantState(t, s.open(), Target{Timeline: c.state.ClusterID()}, c, len(c.log))
				c.poll = time.Minute
				c.write(1, time.Second)
				start(t, c, s, o)
				wantLacking(t, c, s, "")
				oldest := s.open().spansOf(c.state.ClusterID())[0].bases[0].name()
				c.newBase()
				if c.write(6, surveyEvery/2); slices.Contains(s.names(".base"), oldest) {
					t.Errorf("%s was not pruned", oldest)
				}
			})
		})
	}
}

// Once the log is compacted, only a note shows a rollback to one of the entries without a revision.
func TestNotedRollbackIsRemembered(t *testing.T) {
	for name, tt := range map[string]struct {
		named       uint64
		writes      int // before the archiver starts
		others      int // entries that make no revision
		lastRelease bool
	}{
		"proven":                         {4, 20, 0, false},
		"last release, fewer entries":    {4, 0, 0, true},
		"last release, fewer revisions":  {12, 0, 20, true},
		"last release, a named revision": {13, 20, 0, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				s = killedUnderLoad(t, lost, s, tt.named, time.Second)
				timeline, c := s.open().Ranges()[0].Timeline, lost.copyAt(8)
				c.write(tt.writes, time.Second)
				for range tt.others {
					c.commit(command.InitCluster("ONE"))
				}
				if archiveWrites(t, c, s, Options{}, 9); tt.lastRelease {
					s.withoutProofs()
				}
				wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
				c.compact()
				start(t, c, s, Options{})
				wantLacking(t, c, s, timeline)
				accept(t, c, s)
				must(s.open().Verify(t.Context(), "", false))
			})
		})
	}
}
