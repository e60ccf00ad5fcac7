package archive

import (
	"fmt"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
)

func TestBriefWrongClock(t *testing.T) {
	for _, skew := range []time.Duration{30 * day, 10 * time.Minute, -10 * time.Minute, -30 * day} {
		for _, archiver := range []string{"running", "down", "taking a base", "new"} {
			t.Run(fmt.Sprint(skew, "/", archiver), func(t *testing.T) {
				simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
					if archiver != "new" {
						stop := start(t, c, s, Options{})
						if c.write(3, 7*time.Second); archiver == "down" {
							must(0, stop())
						}
					}
					before := len(c.log)
					c.with(func() { c.skew = skew })
					switch c.write(1, time.Second); archiver {
					case "taking a base":
						c.purge()
					case "new":
						start(t, c, s, Options{})
					}
					c.with(func() { c.skew = 0 })
					corrected := len(c.log) + 1
					if c.write(3, time.Second); archiver == "down" {
						start(t, c, s, Options{})
					}
					c.write(3, time.Minute)

					wantAll(t, s.open(), c, corrected)
					wantRefusal(t, s.open(), Target{Time: time.Now().Add(time.Minute)}, "does not have")
					if wantLoss(t, c, s, false); archiver != "new" {
						wantState(t, s.open(), Target{Time: c.times[before-1]}, c, before)
						wantRefusal(t, s.open(), Target{Time: c.times[0].Add(-time.Minute)}, "does not have")
						if r := c.reported(); !r.LastGap.IsZero() || r.From.Before(c.times[0].Add(-time.Minute)) {
							t.Errorf("got the report %+v, want no gap, and no time before the cluster's first", r)
						}
					}

					c.newBase()
					must(0, s.open().PlanPruning("ONE", time.Now()).Apply(t.Context()))
					c.write(3, time.Minute)
					wantLoss(t, c, s, false)
					wantState(t, s.open(), Target{}, c, len(c.log))
				})
			})
		}
	}
}

func TestRangesOmitTimesShownTwice(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		start(t, c, s, Options{})
		c.write(8, time.Minute)
		c.with(func() { c.skew = -5 * time.Minute })
		c.write(8, time.Minute)
		a := s.open()
		ranges := a.Ranges()
		if len(ranges) != 2 || c.reported().LastGap.IsZero() {
			t.Fatalf("got %v and the report %+v, want two ranges", ranges, c.reported())
		}
		for _, at := range []time.Time{ranges[0].From, ranges[0].To, ranges[1].From, ranges[1].To} {
			must(a.Restore(t.Context(), Target{Time: at}))
		}
		wantRefusal(t, a, Target{Time: ranges[0].To.Add(time.Millisecond)}, "ambiguous")
		wantRefusal(t, a, Target{Time: ranges[1].From.Add(-time.Millisecond)}, "ambiguous")
		wantLoss(t, c, s, false)
	})
}

// An earlier release did not end a segment at a leap.
func TestLeapWithinSegment(t *testing.T) {
	ahead := (30 * day).Milliseconds()
	s := (&timeline{objects: []*object{
		{base: true, after: 1, last: 1, until: 1000},
		{after: 1, last: 3, firstTime: 2000, lastTime: ahead, until: ahead},
		{after: 3, last: 4, firstTime: 5000, lastTime: 5000, until: 9000},
	}}).split()[0]
	if eras := s.erasAt(time.UnixMilli(7000)); len(eras) != 1 || eras[0].after != 3 {
		t.Errorf("got %v, want the era after entry 3", eras)
	}
}

// The archiver shares the cluster's clock, which was ahead while nothing was written.
func TestSegmentDropsTimeThatBothClocksTookBack(t *testing.T) {
	now := time.Now()
	o := object{until: now.Add(day).UnixMilli()}
	if o.complete(api.Log{Time: now}); o.until != now.UnixMilli() {
		t.Errorf("the segment ends at %v, want %v", time.UnixMilli(o.until), now)
	}
}

func TestTimelineThatEndsInTheFuture(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		c.poll = 30 * time.Second
		stop := start(t, c, s, Options{})
		c.write(3, time.Minute)
		c.with(func() { c.skew = 2 * day })
		c.write(1, time.Second)
		c.newBase() // at the right time
		c.purge()
		must(0, stop())
		c.skew = 0
		c.write(3, time.Minute)
		gap := c.times[len(c.log)-2]
		wantRefusal(t, s.open(), Target{Time: gap}, "does not have")
		c.first = uint64(len(c.log))
		archiveWrites(t, c, s, Options{Keep: 30 * day}, 3)
		start(t, c, s, Options{})
		c.write(3, time.Minute)

		a := s.open()
		if len(a.timelines) != 2 || a.settingsOf("ONE").keep != 30*day || c.reported().LastGap.IsZero() {
			t.Errorf("got %v and the report %+v, want one gap and the newer settings", a.Ranges(), c.reported())
		}
		wantAll(t, a, c, len(c.log)-5)
		wantState(t, a, Target{Time: c.times[2]}, c, 3)
		wantRefusal(t, a, Target{Time: gap}, "does not have")
		wantLoss(t, c, s, false)

		must(0, a.PlanPruning("ONE", time.Now()).Apply(t.Context()))
		c.write(3, time.Minute)
		if wantLoss(t, c, s, false); len(s.open().timelines) != 1 {
			t.Errorf("got %v, want the earlier timeline pruned", s.open().Ranges())
		}
	})
}

func TestSkippedTimesStayRefused(t *testing.T) {
	for _, evidence := range []string{"a note", "a successor", "none"} {
		t.Run(evidence, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
				stop := start(t, c, s, Options{})
				c.write(3, time.Second)
				for _, skew := range []time.Duration{2 * day, 2*day - time.Minute} {
					c.with(func() { c.skew = skew })
					c.write(1, time.Second)
				}
				must(0, stop())
				skipped := Target{Time: time.Now().Add(day)}
				if evidence != "a note" { // the archiver's clock was ahead too
					s.remove(matching(`future`))
				}
				other := newCluster("TWO")
				if evidence == "a successor" {
					other.write(9, time.Second)
				}
				archiveWrites(t, other, s, Options{}, 1)
				time.Sleep(3 * day)

				if wantState(t, s.open(), Target{Time: c.times[2]}, c, 3); evidence == "none" { // as after an outage
					wantState(t, s.open(), skipped, c, 4)
				} else {
					wantRefusal(t, s.open(), skipped, "does not have")
				}
			})
		})
	}
}

func TestTimelineThatBeginsInThePast(t *testing.T) {
	simulate(t, func(t *testing.T, c *fakeCluster, s *memoryStore) {
		archiveWrites(t, c, s, Options{}, 3)
		c.skew = -10 * day
		c.write(3, time.Minute)
		c.first = uint64(len(c.log))
		start(t, c, s, Options{})
		c.write(1, time.Minute)
		c.with(func() { c.skew = 0 })
		c.write(3, time.Minute)

		a := s.open()
		wantRefusal(t, a, Target{Time: time.Now().Add(-5 * day)}, "does not have")
		wantState(t, a, Target{Time: c.times[2]}, c, 3)
		wantAll(t, a, c, len(c.log)-2)
		wantLoss(t, c, s, false)
	})
}
