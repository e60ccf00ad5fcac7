package archive

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/forkbikash/keyval/client"
)

var errStore = errors.New("the store is down")

func down(string) (bool, error) { return false, errStore }

func TestRestartContinuesTimeline(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 4)
		earlier := s.open().Ranges()[0].Timeline
		c.write(9, time.Second)
		stop := start(t, c, s, Options{})
		c.write(3, time.Millisecond) // the shutdown must fetch these
		must(0, stop())
		wantAll(t, s.open(), c, 1)
		wantState(t, s.open(), Target{Timeline: earlier}, c, len(c.log))
		if ranges := s.open().Ranges(); len(ranges) != 1 || c.bases != 1 {
			t.Errorf("got %d bases and the ranges %v, want one of each", c.bases, ranges)
		}
	})
}

func TestLosesAtMostOneInterval(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.write(11, time.Second)
		for range 12 {
			c.write(1, time.Second)
			index := len(c.log) - 10
			wantState(t, s.open(), Target{Index: uint64(index)}, c, index)
		}
		c.with(func() { c.failure = client.ErrUnavailable })
		time.Sleep(10 * time.Second)
		wantState(t, s.open(), Target{}, c, len(c.log))
	})
}

func TestIdleArchiveAdvancesOnlyWhileClusterAnswers(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		time.Sleep(10 * time.Minute)
		wantState(t, s.open(), Target{Time: time.Now().Add(-2 * time.Minute)}, c, 1)
		if age, objects := time.Since(c.reported().To), len(s.names(".log")); age > 3*time.Minute || objects > 12 {
			t.Errorf("the archive is %v old and has %d objects, want about one per minute", age, objects)
		}
		c.with(func() { c.failure = client.ErrUnavailable })
		time.Sleep(10 * time.Minute)
		wantRefusal(t, s.open(), Target{Time: time.Now().Add(-9 * time.Minute)}, "does not have")
	})
}

func TestOutlastsFailingStore(t *testing.T) {
	for name, stored := range map[string]bool{"before storing": false, "after storing": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				key := must(age.GenerateX25519Identity())
				start(t, c, s, Options{Recipients: []string{key.Recipient().String()}})
				failed := time.Now()
				s.setFault(func(string) (bool, error) { return stored, errStore })
				c.write(6, time.Minute)
				if got := c.reported(); !strings.Contains(got.Error, errStore.Error()) || got.To.After(failed) {
					t.Errorf("during the outage: got %+v, want the error and no progress", got)
				}
				c.with(func() { c.first = uint64(len(c.log)) })
				s.setFault(nil)
				time.Sleep(2 * time.Minute)
				if got := c.reported(); got.Error != "" || !got.To.After(failed) || !got.LastGap.IsZero() {
					t.Errorf("after the outage: got %+v, want progress", got)
				}
				wantAll(t, s.open(key), c, 1)
			})
		})
	}
}

func TestFullQueueStopsReading(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		s.setFault(down)
		value := make([]byte, 1<<20)
		for range 2 * queueBytes / len(value) {
			must(rand.Read(value))
			c.commit(put("large", string(value)))
			time.Sleep(time.Second)
		}
		c.with(func() { c.failure = client.ErrUnavailable })
		s.setFault(nil)
		time.Sleep(time.Minute)
		if got := s.open().Ranges()[0].LastIndex; got < 6 || got > 14 {
			t.Errorf("the archiver held %d entries of 1MiB, want about 8", got)
		}
	})
}

// The archiver is killed after each of its uploads in turn.
func TestResumesAfterCrash(t *testing.T) {
	simulate(t, func(t *testing.T, _ *fakeCluster, _ *memoryStore) {
		for uploads := range 8 {
			c, s, left := newCluster("ONE"), newStore(t), uploads
			s.setFault(func(string) (bool, error) {
				if left--; left < 0 {
					return down("")
				}
				return true, nil
			})
			stop := start(t, c, s, Options{})
			c.write(4, 10*time.Second)
			wantError(t, stop(), errStore.Error())
			from := 1
			if s.setFault(nil); len(s.names(".base")) == 0 {
				from = len(c.log)
			}
			archiveWrites(t, c, s, Options{}, 2)
			wantAll(t, s.open(), c, from)
		}
	})
}

func TestExitsIfMisconfigured(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		s.setFault(down)
		wantError(t, Run(t.Context(), c, s, Options{Name: "typo"}), errStore.Error())
		if c.report.Name != "" || c.bases > 0 {
			t.Errorf("got the report %+v and %d backups, want none", c.report, c.bases)
		}
		s.setFault(nil)
		time.AfterFunc(time.Second, func() { c.commit(put("last", "write")) })
		time.AfterFunc(2*time.Second, func() { c.with(func() { c.failure = client.ErrUnauthorized }) })
		wantError(t, Run(t.Context(), c, s, Options{}), "authentication")
		wantAll(t, s.open(), c, 1)
	})
}

func TestReportsNoProgressWithoutBase(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	t.Setenv("TMPDIR", missing)
	t.Setenv("TMP", missing)
	synctest.Test(t, func(t *testing.T) {
		c, s := newCluster("ONE"), newStore(t)
		archiveWrites(t, c, s, Options{}, 5)
		if got := c.reported(); !strings.Contains(got.Error, "set TMPDIR") || !got.To.IsZero() {
			t.Errorf("got %+v, want the remedy and no range", got)
		}
		wantRefusal(t, s.open(), Target{}, "nothing can be restored")
	})
}

func TestReplacesDeletedBase(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		must(0, s.Delete(t.Context(), s.names(".base")[0]))
		noticed := false
		for range 20 {
			c.write(1, 5*time.Second)
			noticed = noticed || strings.Contains(c.reported().Error, "lifecycle rule")
		}
		if wantState(t, s.open(), Target{}, c, len(c.log)); !noticed {
			t.Error("the archiver did not report the loss")
		}
	})
}

func TestNewKeyGetsNewBase(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		old, key, spare := must(age.GenerateX25519Identity()), must(age.GenerateX25519Identity()), must(age.GenerateX25519Identity())
		archiveWrites(t, c, s, Options{Recipients: []string{old.Recipient().String()}}, 3)
		archiveWrites(t, c, s, Options{Recipients: []string{key.Recipient().String(), spare.Recipient().String()}}, 3)
		for name, data := range s.objects {
			if len(data) > 0 && !strings.HasPrefix(string(data), "age-encryption.org/") {
				t.Errorf("%s is not encrypted", name)
			}
		}
		wantAll(t, s.open(spare), c, 4)
		wantAll(t, s.open(old, key), c, 1)
		wantRefusal(t, s.open(), Target{}, "is encrypted: pass")
		wantRefusal(t, s.open(old), Target{}, "another key")
	})
}

func TestFailedVerificationGetsOneBase(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.with(func() { c.verification.Verified, c.verification.VerifyError = time.Now(), "damaged" })
		c.write(10, 30*time.Second)
		if got := s.names(".base"); len(got) != 2 {
			t.Errorf("got the bases %q, want two", got)
		}
	})
}

func TestReportsRangeAfterManualPruning(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.purge()
		before := c.reported().From
		must(0, s.open().PlanPruning("ONE", time.Now()).Apply(t.Context()))
		time.Sleep(3 * time.Minute)
		if got, want := c.reported(), s.open().Ranges()[0].From; !got.From.Equal(want) || !want.After(before) || got.Error != "" {
			t.Errorf("got the report %+v, want its range to begin at %v instead of %v", got, want, before)
		}
	})
}

func TestSurveyNoticesDeletedSegment(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.write(3, 30*time.Second)
		must(0, s.Delete(t.Context(), filter(s.open().timelines[0].objects, (*object).hasEntries)[0].name()))
		wantRefusal(t, s.open(), Target{}, "is missing")
		c.write(130, 30*time.Second)
		wantState(t, s.open(), Target{}, c, len(c.log))
	})
}
