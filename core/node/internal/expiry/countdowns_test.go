package expiry

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// No client can renew a lease while the process is paused.
func TestProcessPauseDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := fsm.Lease{ID: 1, TTL: 10 * time.Second, Generation: 1}
		var c countdowns
		c.start()
		c.add([]fsm.Lease{l})
		runs := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(expiryInterval) {
				c.tick(false)
			}
		}
		for i, step := range []struct {
			runs, stands time.Duration
			renewed      bool
			due          int
		}{
			{9 * time.Second, 0, false, 0},
			{0, time.Minute, false, 0},
			{time.Second / 2, 0, false, 0},
			{time.Second, 0, false, 1},
			{0, time.Minute, true, 0}, // just in time, and before the clock was read
			{9 * time.Second, 0, false, 0},
			{2 * time.Second, 0, false, 1},
		} {
			runs(step.runs)
			time.Sleep(step.stands)
			if step.renewed {
				l.Generation++
				c.note(l.ID, l, true, true)
			}
			if due := c.due(5); len(due) != step.due {
				t.Errorf("step %d: %d leases ran out, want %d", i, len(due), step.due)
			}
		}
	})
}

// While a revocation may be pending, a renewal must go through the log, where older revocations do
// not affect it.
func TestUnsettledLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c countdowns
		l := fsm.Lease{ID: 1, TTL: time.Second, Generation: 4}
		step := func(what string, want bool) {
			t.Helper()
			if got := c.settled(l.ID); got != want || c.renew(l.ID) != want {
				t.Errorf("%s: settled is %t", what, got)
			}
		}
		step("before this node leads", false)
		c.start()
		step("before it knows the lease", false)
		c.add([]fsm.Lease{l})
		step("from before it led", false)
		l.Generation++
		c.note(l.ID, l, true, true)
		step("renewed in the log", true)
		time.Sleep(2 * time.Second)
		if due := c.due(5); len(due) != 0 { // the clock was not read, as if the process were paused
			t.Errorf("%d ran out", len(due))
		}
		for range 10 {
			time.Sleep(expiryInterval)
			c.tick(false)
		}
		if due := c.due(5); len(due) != 1 {
			t.Fatalf("%d ran out", len(due))
		}
		step("while it is revoked", false)
		c.retry([]countdown{{id: l.ID}})
		step("when that has failed", false)
		l.Generation++
		c.note(l.ID, l, true, true)
		step("renewed in the log again", true)
		c.note(l.ID, l, false, false)
		step("after its end", false)
	})
}

// A lease that reuses the id of one that ended in the same entry gets its own timer.
func TestReusedLeaseIDGetsNewTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const id = 7
		var c countdowns
		c.start()
		state := fsm.New()
		apply := func(commands ...*pb.Command) {
			results := state.ApplyEntry(fsm.Entry{Index: 1, Term: 1, Version: command.Version, Commands: commands}, nil)
			c.applied(commands, results, state)
		}
		apply(command.GrantLeaseWithID(id, time.Second))
		time.Sleep(expiryInterval)
		apply(command.RevokeLease(id, 0), command.GrantLeaseWithID(id, time.Hour))
		l, _ := state.FindLease(id)
		remaining := func() time.Duration {
			left, _ := c.remaining(l)
			return left
		}
		if left := remaining(); left != time.Hour {
			t.Errorf("it has %v, want %v", left, time.Hour)
		}
		time.Sleep(expiryInterval)
		if left := remaining(); !c.renew(id) || remaining() != time.Hour {
			t.Errorf("once renewed it has %v, and before %v, want %v", remaining(), left, time.Hour)
		}
	})
}

// A renewal that is refused, or that arrives too late, does not keep a lease alive.
func TestRenewalsThatDoNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c countdowns
		c.start()
		c.add([]fsm.Lease{{ID: 1, TTL: expiryInterval}})
		refused := c.beginRenewal(1)
		time.Sleep(expiryInterval + 1)
		if due := c.due(5); len(due) != 0 {
			t.Error("the lease expired during a renewal")
		}
		if c.beginRenewal(1) != nil {
			t.Error("a renewal after the deadline holds the lease")
		}
		c.endRenewal(refused, false)
		if due := c.due(5); len(due) != 1 {
			t.Error("the lease did not expire after its renewal was refused")
		}
	})
}

// A new leader lists the leases while entries are applied. One may end, and its id be granted again,
// before the leader gets to it.
func TestOutdatedListingLeavesTimerAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c countdowns
		c.start()
		c.note(7, fsm.Lease{ID: 7, TTL: expiryInterval, Generation: 1}, true, true)
		c.add([]fsm.Lease{{ID: 7, TTL: expiryInterval, Generation: 5}})
		time.Sleep(expiryInterval + 1)
		if due := c.due(5); len(due) != 1 || due[0].generation != 1 {
			t.Errorf("got the expired leases %+v, want one of generation 1, since no other can be revoked", due)
		}
	})
}
