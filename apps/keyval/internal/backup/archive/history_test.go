package archive

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// openCompared lists an archive as keyval archive verify does if it reaches a cluster.
func openCompared(c *fakeCluster, s *memoryStore) *Archive {
	a := openExpecting(c, s)
	must(0, a.Compare(s.t.Context(), c))
	return a
}

// wantLacking checks that the archiver and a verification name a timeline, or with "" none.
func wantLacking(t *testing.T, c *fakeCluster, s *memoryStore, timeline string) {
	t.Helper()
	if got := c.reported().Earlier; got.Timeline != timeline {
		t.Fatalf("the archiver reports %+v, want the timeline %q", got, timeline)
	}
	r, err := openCompared(c, s).Verify(t.Context(), c.state.ClusterID(), false)
	if timeline != "" {
		wantError(t, err, "entries that the cluster lacks, in the timeline "+timeline)
	} else if err != nil || !slices.Contains(c.sums, r.State.Summary()) {
		t.Fatalf("got the verification %+v and %v, want one of the cluster's history", r, err)
	}
}

func (c *fakeCluster) restore(state *fsm.State) {
	var backup bytes.Buffer
	snapshot := state.Snapshot()
	defer snapshot.Release()
	must(snapshot.WriteTo(&backup))
	id := uint64(len(c.log))
	c.commit(command.StageBackup(id, 0, backup.Bytes()))
	c.commit(command.RestoreBackup(id, uint64(backup.Len()), false))
}

func (c *fakeCluster) compact() { c.with(func() { c.first = uint64(len(c.log)) }) }

// accept runs keyval archive verify -accept-loss, and waits until the archiver has noticed.
func accept(t *testing.T, c *fakeCluster, s *memoryStore) {
	t.Helper()
	a := openCompared(c, s)
	must(a.AcceptLoss(t.Context(), c.state.ClusterID()))
	must(a.Verify(t.Context(), c.state.ClusterID(), false))
	c.with(func() { c.verification.Verified = time.Now() })
	c.write(3, reportEvery)
}

func TestVerificationCausesSurveyAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 1)
		c := newCluster("TWO")
		start(t, c, s, Options{Interval: time.Second})
		c.write(1, 5*time.Second)
		must(openCompared(c, s).AcceptLoss(t.Context(), "TWO"))
		c.with(func() { c.verification.Verified = time.Now() })
		c.commit(command.ReportArchive(&pb.Archive{Name: "a"}), command.ReportArchive(&pb.Archive{Name: "a", VerifiedMs: 1}))
		c.write(5, time.Second)
		wantLacking(t, c, s, "")
	})
}

// asLastRelease removes the notes that the last release did not write.
func (s *memoryStore) asLastRelease() { s.remove(matching(`/0-(compared|foreign|settled)`)) }

// disasters return the cluster that runs after one that had six entries was archived.
func disasters() map[string]func(*fakeCluster) *fakeCluster {
	outgrown := func(c *fakeCluster) *fakeCluster {
		next := c.copyAt(2)
		next.write(9, time.Second)
		return next
	}
	return map[string]func(*fakeCluster) *fakeCluster{
		"empty":       func(*fakeCluster) *fakeCluster { return newCluster("TWO") },
		"rolled back": func(c *fakeCluster) *fakeCluster { return c.copyAt(2) },
		"outgrown":    outgrown,
		"outgrown and compacted": func(c *fakeCluster) *fakeCluster {
			next := outgrown(c)
			next.compact()
			return next
		},
		"outgrown, compacted and restored": func(c *fakeCluster) *fakeCluster {
			next := outgrown(c)
			next.restore(next.state)
			next.compact()
			return next
		},
		"rebuilt from an older backup": func(c *fakeCluster) *fakeCluster {
			next := newCluster("TWO")
			next.restore(c.copyAt(2).state)
			return next
		},
	}
}

func TestPruningWaitsUntilLossIsAccepted(t *testing.T) {
	for name, disaster := range disasters() {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				o := Options{Keep: time.Hour, Interval: time.Minute}
				archiveWrites(t, lost, s, o, 5)
				timeline, c := s.open().Ranges()[0].Timeline, disaster(lost)
				c.poll = time.Minute
				stop := start(t, c, s, o)
				first := s.names(".base")
				wantLacking(t, c, s, timeline)
				wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
				_, err := s.open().Verify(t.Context(), "", false)
				wantError(t, err, "histories that differ.*-timeline.*"+timeline)
				c.newBase()
				backups := c.backups()
				if c.write(12, 15*time.Minute); c.backups() != backups {
					t.Errorf("the surveys took %d more backups, want none", c.backups()-backups)
				}
				must(0, stop())
				c.write(1, time.Second)
				c.compact()
				start(t, c, s, o) // after a gap
				wantLacking(t, c, s, timeline)
				wantState(t, s.open(), Target{Timeline: timeline}, lost, 6)
				gone := func(name string) bool { return !slices.Contains(s.names(".base"), name) }
				if slices.ContainsFunc(first, gone) {
					t.Fatalf("got the bases %q, want %q among them", s.names(".base"), first)
				}

				accept(t, c, s)
				wantLacking(t, c, s, "")
				must(s.open().Verify(t.Context(), "", false))
				c.write(12, 15*time.Minute)
				if own := filter(first, func(name string) bool { return strings.HasPrefix(name, c.state.ClusterID()) }); len(filter(own, gone)) < len(own) {
					t.Errorf("got the bases %q, want none of %q", s.names(".base"), own)
				}
			})
		})
	}
}

func TestRestoringLackingTimelineEndsWarning(t *testing.T) {
	for name, disaster := range disasters() {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				archiveWrites(t, lost, s, Options{}, 5)
				timeline, c := s.open().Ranges()[0].Timeline, disaster(lost)
				start(t, c, s, Options{})
				c.write(1, time.Minute)
				c.restore(lost.copyAt(5).state)
				c.write(1, time.Minute)
				wantLacking(t, c, s, timeline)
				c.restore(must(s.open().Restore(t.Context(), Target{Timeline: timeline})).State)
				c.write(1, time.Minute)
				wantLacking(t, c, s, "")
				c.restore(lost.copyAt(2).state) // on purpose
				c.write(1, time.Minute)
				wantLacking(t, c, s, "")
			})
		})
	}
}

func TestUnrelatedBackupKeepsWarning(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		staging := newCluster("STAGING")
		staging.write(20, time.Second)
		archiveWrites(t, lost, s, Options{}, 5)
		staging.write(1, time.Minute)
		timeline, c := s.open().Ranges()[0].Timeline, newCluster("TWO")
		start(t, c, s, Options{})
		c.restore(staging.state)
		c.write(1, time.Minute)
		wantLacking(t, c, s, timeline)
	})
}

func TestBusierCloneIsNoGap(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		c.write(1, time.Second)
		clone := c.copyAt(2)
		clone.write(20, time.Millisecond)
		time.Sleep(time.Minute)
		archiveWrites(t, c, s, Options{}, 5)
		timeline := s.open().Ranges()[0].Timeline
		clone.compact()
		start(t, clone, s, Options{})
		wantLacking(t, clone, s, timeline)
	})
}

// A rollback may lose entries that made no revision, such as a revocation.
func TestRebuildAfterRollbackKeepsWarning(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		stop := start(t, lost, s, Options{})
		lost.write(3, time.Second)
		rolledBack := lost.copyAt(len(lost.log))
		lost.commit(command.InitCluster("ONE"))
		time.Sleep(time.Minute)
		must(0, stop())
		timeline := s.open().Ranges()[0].Timeline
		archiveWrites(t, rolledBack, s, Options{}, 2)
		c := newCluster("TWO")
		c.restore(rolledBack.state)
		start(t, c, s, Options{})
		wantLacking(t, c, s, timeline)
	})
}

func TestAcceptsOneLossAtATime(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		archiveWrites(t, newCluster("TWO"), s, Options{}, 3)
		first, second := s.open().Ranges()[0].Timeline, s.open().Ranges()[1].Timeline
		c = newCluster("THREE")
		start(t, c, s, Options{})
		c.write(5, surveyEvery)
		_, err := openCompared(c, s).AcceptLoss(t.Context(), "THREE")
		wantError(t, err, "several timelines.*"+first+".*"+second)
		must(openCompared(c, s).AcceptLoss(t.Context(), first))

		segments := filter(s.names(".log"), func(name string) bool { return strings.HasPrefix(name, "THREE") })
		s.remove(func(name string) bool { return name == segments[1] })
		must(openCompared(c, s).AcceptLoss(t.Context(), "THREE"))
		wantError(t, openCompared(c, s).compared.err(), second)
		must(openCompared(c, s).AcceptLoss(t.Context(), "THREE"))
		must(0, openCompared(c, s).compared.err())
	})
}

func TestChosenMomentRaisesNoAlarm(t *testing.T) {
	for revision, lacks := range map[uint64]bool{2: false, 3: true} {
		test := func(t *testing.T, lost *fakeCluster, s *memoryStore) {
			archiveWrites(t, lost, s, Options{}, 5)
			a, c, names := s.open(), newCluster("TWO"), s.names("")
			chosen := must(a.Restore(t.Context(), Target{Revision: new(uint64(2))}))
			must(0, a.NoteChoice(t.Context(), chosen, "ONE"))
			if must(0, a.NoteChoice(t.Context(), must(a.Restore(t.Context(), Target{})), "TWO")); !slices.Equal(s.names(""), names) {
				t.Errorf("got %q, want no note for a restore that loses nothing", s.names(".note"))
			}
			must(0, a.NoteChoice(t.Context(), chosen, "TWO"))
			c.restore(must(a.Restore(t.Context(), Target{Revision: &revision})).State)
			start(t, c, s, Options{})
			wantLacking(t, c, s, map[bool]string{true: chosen.Timeline}[lacks])
		}
		t.Run(fmt.Sprint("r", revision), func(t *testing.T) { simulate(t, test) })
	}
}

func TestOwnHistoryRaisesNoAlarm(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *fakeCluster, *memoryStore) *fakeCluster{
		"gap": func(_ *testing.T, c *fakeCluster, _ *memoryStore) *fakeCluster { return c },
		"restore in a gap": func(_ *testing.T, c *fakeCluster, _ *memoryStore) *fakeCluster {
			c.restore(c.copyAt(2).state)
			return c
		},
		"another cluster's backup in a gap": func(_ *testing.T, c *fakeCluster, _ *memoryStore) *fakeCluster {
			other := newCluster("OTHER")
			time.Sleep(time.Hour)
			other.write(9, time.Second)
			c.restore(other.state)
			return c
		},
		"two archivers": func(t *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			stop := start(t, c, s, Options{Interval: 7 * time.Second})
			c.write(3, 4*time.Second)
			archiveWrites(t, c, s, Options{}, 5)
			c.write(3, 4*time.Second)
			must(0, stop())
			return c
		},
		"rebuild": func(_ *testing.T, c *fakeCluster, _ *memoryStore) *fakeCluster {
			next := newCluster("TWO")
			next.restore(c.state)
			return next
		},
		"rebuild from a newer backup, after an empty cluster": func(t *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			c.write(2, time.Second)
			archiveWrites(t, newCluster("EMPTY"), s, Options{}, 0)
			next := newCluster("TWO")
			next.restore(c.state)
			return next
		},
		"rebuild after a gap and a restore": func(t *testing.T, c *fakeCluster, s *memoryStore) *fakeCluster {
			c.restore(c.copyAt(2).state)
			c.compact()
			archiveWrites(t, c, s, Options{}, 2)
			s.asLastRelease()
			next := newCluster("TWO")
			next.restore(c.state)
			return next
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				archiveWrites(t, c, s, Options{}, 5)
				c = event(t, c, s)
				c.write(2, time.Second)
				c.compact()
				start(t, c, s, Options{})
				wantLacking(t, c, s, "")
				backups := c.backups()
				if c.write(3, surveyEvery); c.backups() != backups {
					t.Errorf("the surveys took %d more backups, want none", c.backups()-backups)
				}
			})
		})
	}
}

func TestClusterThatExpiredBeforeUpgrade(t *testing.T) {
	for name, tt := range map[string]struct {
		age             time.Duration
		upgraded, lacks bool
	}{
		"expired":               {8 * day, false, false},
		"within the retention":  {6 * day, false, true},
		"lost after an upgrade": {8 * day, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				if archiveWrites(t, lost, s, Options{}, 2); !tt.upgraded {
					s.asLastRelease()
				}
				want, c := map[bool]string{true: s.open().Ranges()[0].Timeline}[tt.lacks], newCluster("TWO")
				for _, pause := range []time.Duration{tt.age, 2 * day} {
					time.Sleep(pause)
					archiveWrites(t, c, s, Options{}, 2)
					wantLacking(t, c, s, want)
				}
			})
		})
	}
}

func TestClone(t *testing.T) {
	for name, tt := range map[string]struct {
		writes  int // of the clone before its archiver starts
		compact bool
		noNotes bool
	}{
		"ahead":                {writes: 200},
		"behind":               {},
		"behind and compacted": {compact: true},
		"of the last release":  {compact: true, noNotes: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				o := Options{Keep: time.Hour}
				c.poll = time.Minute
				start(t, c, s, o)
				c.write(3, 10*time.Second)
				own, clone := s.open().Ranges()[0].Timeline, c.copyAt(2)
				clone.write(tt.writes, time.Millisecond)
				stopClone := start(t, clone, s, o)
				for range 5 {
					c.write(1, 30*time.Second)
					clone.commit(command.InitCluster("ONE"))
					time.Sleep(30 * time.Second)
				}
				during := time.Now().Add(-2 * time.Minute)
				time.Sleep(2 * time.Minute)
				if must(0, stopClone()); clone.reported().Earlier.Timeline != own {
					t.Errorf("the clone's archiver reports %+v, want the timeline %s", clone.reported().Earlier, own)
				}
				if tt.noNotes {
					s.asLastRelease()
				}
				wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
				wantRefusal(t, s.open(), Target{Time: during}, "choose one of 2 timelines")
				wantState(t, s.open(), Target{Time: during, Timeline: own}, c, 8)
				onlyInClone := func() {
					t.Helper()
					for _, id := range []string{"", "ONE"} {
						if tt.writes > 0 {
							wantRefusal(t, s.open(), Target{Revision: new(uint64(201)), Timeline: id}, "differs from another history")
						}
					}
				}
				onlyInClone()
				if c.write(3, time.Minute); tt.compact {
					c.compact()
				}
				c.write(2, surveyEvery/2)
				wantLacking(t, c, s, s.open().timelines[1].id())

				accept(t, c, s)
				wantLacking(t, c, s, "")
				onlyInClone()
				must(s.open().Restore(t.Context(), Target{Time: time.Now().Add(-5 * time.Minute)}))
				c.newBase()
				if c.write(6, surveyEvery/2); len(s.open().timelines) != 1 {
					t.Errorf("got %v, want the clone's timeline pruned", s.open().Ranges())
				}
				wantLacking(t, c, s, "")
			})
		})
	}
}

func TestOriginalContinuesBesideNewerClone(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		own, clone := s.open().Ranges()[0].Timeline, c.copyAt(2)
		archiveWrites(t, clone, s, Options{}, 9)
		a := openCompared(c, s)
		must(a.AcceptLoss(t.Context(), "ONE"))
		if r := must(a.Verify(t.Context(), "ONE", false)); r.Timeline != own {
			t.Errorf("verified the timeline %s, want %s", r.Timeline, own)
		}
		archiveWrites(t, c, s, Options{}, 3)
		if wantLacking(t, c, s, ""); len(s.open().timelines) != 2 {
			t.Errorf("got %v, want two timelines", s.open().Ranges())
		}
		archiveWrites(t, clone, s, Options{}, 1)
		_, err := openCompared(c, s).Verify(t.Context(), "ONE", false)
		wantError(t, err, "entries that the cluster lacks")
	})
}

func TestReaderNoticesCloneWithoutNotes(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		clone := c.copyAt(1)
		clone.write(20, time.Millisecond)
		start(t, clone, s, Options{})
		c.write(1, 20*time.Second)
		clone.write(1, 20*time.Second)
		s.asLastRelease()
		wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
	})
}

func TestOnlyManualPruningDeletesLackingEntries(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 5)
		timeline, c := s.open().Ranges()[0].Timeline, lost.copyAt(2)
		c.write(1, time.Second)
		archiveWrites(t, c, s, Options{}, 2)
		time.Sleep(8 * day)
		full := &versionedBucket{memoryStore: s}
		full.quota.Store(int64(len(s.objects)))
		if stop := start(t, c, full, Options{}); stop() == nil {
			t.Error("the archiver has made room")
		}
		wantState(t, s.open(), Target{Timeline: timeline}, lost, 6)
		must(0, s.open().PlanPruning("ONE", time.Now()).Apply(t.Context()))
		archiveWrites(t, c, s, Options{}, 2)
		wantLacking(t, c, s, "")
	})
}

// Once the log is compacted, only the archiver's note shows the loss of an entry that made no revision.
func TestLostRevocationIsRememberedAfterGap(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		lost.commit(command.AddUser(&pb.User{Name: "leaver"}))
		stop := start(t, lost, s, Options{})
		lost.commit(command.DeleteUser("leaver"))
		must(0, stop())
		timeline, c := s.open().Ranges()[0].Timeline, lost.copyAt(2)
		for range 2 {
			c.write(3, time.Second)
			if len(s.open().timelines) > 1 {
				c.compact()
			}
			archiveWrites(t, c, s, Options{}, 1)
			wantLacking(t, c, s, timeline)
			wantRefusal(t, s.open(), Target{}, "choose one of 2 timelines")
		}
	})
}

func TestLossIsReportedBeforeFirstBase(t *testing.T) {
	simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
		archiveWrites(t, lost, s, Options{}, 1)
		c := newCluster("TWO")
		s.setFault(func(name string) (bool, error) {
			if strings.HasSuffix(name, ".base") && c.reported().Earlier.ClusterID != "ONE" {
				t.Errorf("got the report %+v at the first base, want one about ONE", c.reported())
			}
			return true, nil
		})
		archiveWrites(t, c, s, Options{}, 1)
	})
}
