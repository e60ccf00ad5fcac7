package archive

import (
	"slices"
	"testing"
	"time"
)

func TestNeighborsCauseNoAlarm(t *testing.T) {
	simulate(t, func(t *testing.T, shop *fakeCluster, s *memoryStore) {
		o, billing := Options{Keep: time.Hour}, newCluster("BILLING")
		shop.poll, billing.poll = 10*time.Second, 10*time.Second
		billing.write(2, time.Second)
		stopShop := start(t, shop, s, o)
		shop.write(3, 5*time.Second)
		stopBilling := start(t, billing, s, o)
		first := s.names(".base")
		for range 3 {
			wantLacking(t, shop, s, "")
			wantLacking(t, billing, s, "")
			shop.write(1, 20*time.Second)
			billing.write(1, surveyEvery/2)
		}
		shop.newBase()
		billing.newBase()
		backups := shop.backups()
		if billing.write(5, surveyEvery/2); shop.backups() != backups {
			t.Errorf("the surveys took %d more backups, want none", shop.backups()-backups)
		}
		if got := s.names(".base"); slices.Contains(got, first[0]) || slices.Contains(got, first[1]) {
			t.Errorf("got the bases %q, want none of %q", got, first)
		}

		// The neighbor is retired, and the objects from its time expire.
		must(0, stopBilling())
		shop.write(1, surveyEvery)
		shop.newBase()
		shop.write(5, surveyEvery/2)
		must(0, stopShop())
		archiveWrites(t, shop, s, o, 1)
		shop.newBase()
		stopShop = start(t, shop, s, o)
		shop.write(5, surveyEvery/2)
		wantLacking(t, shop, s, "")
		must(0, stopShop())
		next := shop.recovered(len(shop.log))
		start(t, next, s, o)
		wantLacking(t, next, s, "")
	})
}

// A cluster that was founded after another's last object looks like its replacement, but only until the next.
func TestNewNeighborEndsItsAlarm(t *testing.T) {
	simulate(t, func(t *testing.T, shop *fakeCluster, s *memoryStore) {
		o := Options{Interval: time.Second}
		shop.write(1, time.Second)
		start(t, shop, s, o)
		billing := newCluster("BILLING")
		billing.write(1, time.Second)
		start(t, billing, s, o)
		shop.write(1, 8*time.Second)
		wantLacking(t, billing, s, "")
		wantLacking(t, shop, s, "")
		time.Sleep(3 * idleEvery)
		must(s.open().Verify(t.Context(), "", false))
	})
}

// The times of two clusters that write in step fit the backups of both.
func TestRestoreKeepsNeighborWithSameTimes(t *testing.T) {
	for name, rebuild := range map[string]bool{"rebuilt": true, "in place": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, shop *fakeCluster, s *memoryStore) {
				o, billing := Options{Interval: time.Second}, newCluster("BILLING")
				stop := start(t, shop, s, o)
				start(t, billing, s, o)
				for range 4 {
					shop.write(1, 0)
					billing.write(1, surveyEvery/2)
				}
				if rebuild {
					must(0, stop())
					shop = shop.rebuilt(len(shop.log))
					start(t, shop, s, o)
				} else {
					shop.restore(shop.copyAt(3).state)
				}
				billing.write(4, surveyEvery/2)
				wantLacking(t, shop, s, "")
				wantLacking(t, billing, s, "")
			})
		})
	}
}

func TestLossesAreFoundBesideNeighbor(t *testing.T) {
	for name, disaster := range disasters() {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
				billing := newCluster("BILLING")
				billing.write(9, time.Second)
				start(t, billing, s, Options{})
				archiveWrites(t, lost, s, Options{}, 5)
				timeline, c := s.open().spansOf("ONE")[0].timeline.id(), disaster(lost)
				start(t, c, s, Options{})
				billing.write(3, time.Minute)
				wantLacking(t, c, s, timeline)
				wantLacking(t, billing, s, "")
			})
		})
	}
}

func TestLostClusterIsNoNeighbor(t *testing.T) {
	for name, disaster := range map[string]func(*fakeCluster) *fakeCluster{
		"recovered": func(c *fakeCluster) *fakeCluster { return c.recovered(1) },
		"rebuilt":   func(c *fakeCluster) *fakeCluster { return c.rebuilt(len(c.log)) },
	} {
		t.Run(name+" while it runs", func(t *testing.T) {
			simulate(t, func(t *testing.T, old *fakeCluster, s *memoryStore) {
				start(t, old, s, Options{Interval: time.Second})
				old.write(3, 2*time.Second)
				c := disaster(old)
				start(t, c, s, Options{})
				old.write(3, surveyEvery/2)
				wantLacking(t, c, s, s.open().spansOf("ONE")[0].timeline.id())
				old.write(2, surveyEvery/2)
				wantLacking(t, old, s, s.open().spansOf("TWO")[0].timeline.id())
			})
		})
	}
	t.Run("once its standby has restored a backup", func(t *testing.T) {
		simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
			o, standby := Options{Interval: time.Second}, newCluster("STANDBY")
			stop := start(t, lost, s, o)
			start(t, standby, s, o)
			lost.write(5, time.Minute)
			must(0, stop())
			wantLacking(t, standby, s, "")
			standby.restore(lost.copyAt(4).state)
			standby.write(2, 5*time.Second)
			wantLacking(t, standby, s, s.open().spansOf("ONE")[0].timeline.id())
		})
	})
	t.Run("with a clock that was ahead", func(t *testing.T) {
		simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
			lost.skew = day
			archiveWrites(t, lost, s, Options{}, 3)
			timeline, c := s.open().Ranges()[0].Timeline, newCluster("TWO")
			start(t, c, s, Options{})
			c.write(3, time.Minute)
			wantLacking(t, c, s, timeline)
		})
	})
	t.Run("replaced by an older cluster", func(t *testing.T) {
		simulate(t, func(t *testing.T, lost *fakeCluster, s *memoryStore) {
			standby := newCluster("STANDBY")
			archiveWrites(t, lost, s, Options{}, 3)
			timeline := s.open().Ranges()[0].Timeline
			start(t, standby, s, Options{})
			time.Sleep(4 * time.Minute)
			wantLacking(t, standby, s, timeline)
		})
	})
}
