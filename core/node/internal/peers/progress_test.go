package peers

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A member is not blamed for writes that have ended.
func TestReportFollowsRecentRates(t *testing.T) {
	c, began := catchUp{}, time.Now()
	for second := range 25 {
		written := uint64(1 << 10)
		if second < 10 {
			written = 1 << 20
		}
		c.sample(began.Add(time.Duration(second)*time.Second), 100<<10, written)
	}
	if got := c.progress(990<<10, true, 0); got.Stuck() || !strings.HasSuffix(got.String(), "about 11s") {
		t.Errorf("got %q, want it to catch up in about 11s", got)
	}
}

// The leader learns of a large request's progress only at its end, so the rate seems too low until then.
func TestReportAllowsForLargeRequests(t *testing.T) {
	const kib = 1 << 10
	for _, test := range []struct {
		received, written uint64 // in ten seconds, with a request of 1,000 KiB in flight
		want              string
	}{
		{200 * kib, 600 * kib, "is receiving a large request"},
		{200 * kib, 100 * kib, "is receiving a large request"},
		{1000 * kib, 1500 * kib, "is receiving a large request"},
		{1000 * kib, 600 * kib, "will catch up"},
		{1000 * kib, 3000 * kib, "will not catch up"},
	} {
		c, began := catchUp{index: 1, large: 2, largeSize: 1000 * kib}, time.Now()
		c.sample(began, 0, 0)
		c.sample(began.Add(10*time.Second), test.received, test.written)
		if got := c.progress(5000*kib, true, 0).String(); !strings.Contains(got, test.want) {
			t.Errorf("with %d bytes received and %d written: got %q, want %q", test.received, test.written, got, test.want)
		}
	}
}

// Entries above fullEntry have a rate too, once some have arrived.
func TestReportHasRateOfLargeEntries(t *testing.T) {
	const size = 2 * fullEntry
	for _, test := range []struct {
		interval int // seconds per entry
		written  uint64
		want     string
	}{
		{2, 0, "receives the log at"},
		{2, 2 * size, "will not catch up"},
		{64, 0, "receives the log at 32KiB/s, and will catch up"},
	} {
		c, began := catchUp{index: 1, large: 2, largeSize: size, next: size}, time.Now()
		for second := range 200 {
			received := uint64(0)
			if second%test.interval == test.interval-1 {
				received = size
			}
			c.sample(began.Add(time.Duration(second)*time.Second), received, test.written)
		}
		if got := c.progress(10*size, true, 0).String(); !strings.Contains(got, test.want) {
			t.Errorf("with an entry every %d s and %d bytes/s written: got %q, want %q", test.interval, test.written, got, test.want)
		}
	}
}

// The verdict does not depend on when the last large request arrived.
func TestReportIsSteadyBetweenLargeRequests(t *testing.T) {
	const kib, interval = 1 << 10, 40
	for written, want := range map[uint64]string{
		100 * kib: "will not catch up, because it receives the log at 50KiB/s while clients write 100KiB/s",
		40 * kib:  "receives the log at 50KiB/s, and will catch up",
	} {
		c, began := catchUp{index: 1, large: 2, largeSize: interval * 50 * kib}, time.Now()
		for second := range 5 * interval {
			received := uint64(0)
			if second%interval == interval-1 {
				received = interval * 50 * kib
			}
			c.sample(began.Add(time.Duration(second)*time.Second), received, written)
			if got := c.progress(5000*kib, true, 0).String(); second >= 2*interval && !strings.Contains(got, want) {
				t.Errorf("after %d s: got %q, want %q", second, got, want)
				break
			}
		}
	}
}

// On a thin link, a new member's first acknowledgement can wait behind its snapshot.
func TestMemberCatchesUpBeforeItsFirstAck(t *testing.T) {
	tracker, now := New(time.Second), time.Now()
	tracker.BeginSnapshot("new", &raft.InstallSnapshotRequest{Term: 1, LastLogIndex: 7}, now)
	if !tracker.Get("new", now).CatchingUp() {
		t.Error("a member that receives a snapshot is not catching up")
	}
	tracker.EndSnapshot("new", 1, raft.ErrTransportShutdown, now)
	if tracker.Get("new", now).CatchingUp() {
		t.Error("a member that has never responded is catching up after its snapshot failed")
	}
}
