package node

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

func (net *network) apply(n *testNode, c *pb.Command) fsm.Result {
	net.t.Helper()
	result, err := n.Propose(net.t.Context(), c)
	if err != nil || result.Err != nil {
		net.t.Fatalf("%v: %v, %v", c, err, result.Err)
	}
	return result
}

// grant creates a lease with a key.
func (net *network) grant(n *testNode, ttl time.Duration) (id uint64) {
	net.t.Helper()
	id = net.apply(n, command.GrantLease(ttl)).ID
	net.apply(n, command.Write(command.PutLeased([]byte("k"), []byte("v"), id)))
	return id
}

// lasts waits until the lease's key is gone, and returns how long it lasted.
func (net *network) lasts(since time.Time) time.Duration {
	net.t.Helper()
	net.await("the lease to end", func() bool { return !net.leader().Get([]byte("k")).Found })
	return time.Since(since)
}

// A lease lasts for its TTL after the grant and after each renewal, and not much longer.
func TestLeaseLastsForItsTTL(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 3 * time.Second
		nodes := net.cluster(3)
		leader := net.leader()
		id := net.grant(leader, ttl)
		renewed := time.Now()
		for range 3 {
			time.Sleep(ttl - time.Second)
			renewed = time.Now()
			net.apply(leader, command.KeepLease(id))
		}
		time.Sleep(ttl / 2)
		for _, n := range nodes {
			l, keys, err := n.Lease(id)
			if err != nil || len(keys) != 1 || l.Known != (n == leader) || l.Known && (l.Remaining < ttl/2 || l.Remaining > ttl/2+time.Second) {
				t.Errorf("%s: got %+v, %q, %v", n.ID(), l, keys, err)
			}
		}
		if got := net.lasts(renewed); got < ttl || got > ttl+time.Second {
			t.Errorf("it lasted %v, want %v", got, ttl)
		}
		if _, _, err := leader.Lease(id); !errors.Is(err, fsm.ErrNoLease) || len(leader.Leases()) != 0 {
			t.Errorf("after its end: got %v", err)
		}
	})
}

// A new leader does not know when a lease was renewed, and gives it its full TTL.
func TestNewLeaderRestartsLeaseTimers(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 10 * time.Second
		net.cluster(3)
		old := net.leader()
		net.grant(old, ttl)
		time.Sleep(ttl - time.Second)
		lost := time.Now()
		net.kill(old)
		if got := net.lasts(lost); got < ttl || got > 2*ttl {
			t.Errorf("it lasted %v after the leader was lost, want at least %v", got, ttl)
		}
	})
}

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

// A leader renews leases without the log, except for the first time. They last as long as with the
// log, even if the leader changes soon after.
func TestRenewalsWithoutLog(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 3 * time.Second
		net.cluster(3)
		leader := net.leader()
		id := net.grant(leader, ttl)
		renew := func() (since time.Time, entries uint64) {
			before := leader.raft.LastIndex()
			since = time.Now()
			net.apply(leader, command.KeepLease(id))
			return since, leader.raft.LastIndex() - before
		}
		for range 5 {
			time.Sleep(ttl - time.Second/2)
			if _, entries := renew(); entries != 0 {
				t.Errorf("a renewal made %d entries", entries)
			}
		}
		since, _ := renew()
		net.kill(leader)
		leader = net.leader()
		if _, entries := renew(); entries != 1 {
			t.Errorf("the first renewal at a new leader made %d entries", entries)
		}
		time.Sleep(ttl - time.Second/2)
		last, entries := renew()
		if entries != 0 {
			t.Errorf("the second renewal there made %d entries", entries)
		}
		if got := net.lasts(last); got < ttl || got > ttl+time.Second {
			t.Errorf("it lasted %v, want %v; before the change of leader it was renewed %v earlier", got, ttl, last.Sub(since))
		}
	})
}

// A lease that was renewed just before its leader was lost lasts its full TTL.
func TestRenewalSurvivesLeaderChange(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 5 * time.Second
		net.cluster(3)
		leader := net.leader()
		id := net.grant(leader, ttl)
		time.Sleep(ttl - time.Second/2)
		renewed := time.Now()
		net.apply(leader, command.KeepLease(id))
		net.kill(leader)
		if got := net.lasts(renewed); got < ttl {
			t.Errorf("it lasted %v, want %v at least", got, ttl)
		}
	})
}

// A partitioned leader renews nothing, because the others may have revoked the lease.
func TestNoRenewalWithoutQuorum(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		leader := net.leader()
		id := net.grant(leader, 10*time.Second)
		net.isolate(leader)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if r, err := leader.Propose(ctx, command.KeepLease(id)); err == nil {
			t.Errorf("got %+v", r)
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
		c.note(l.ID, l, true, false)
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
		if left := c.withRemaining(l).Remaining; left != time.Hour {
			t.Errorf("it has %v, want %v", left, time.Hour)
		}
		time.Sleep(expiryInterval)
		if left := c.withRemaining(l).Remaining; !c.renew(id) || c.withRemaining(l).Remaining != time.Hour {
			t.Errorf("once renewed it has %v, and before %v, want %v", c.withRemaining(l).Remaining, left, time.Hour)
		}
	})
}

// A new cluster does not reuse the ids of its predecessor, whose clients may still hold leases.
func TestLeaseIDsAreNotRepeated(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		time.Sleep(time.Second) // virtual time begins at leaseEpoch, where ids are small
		net.cluster(1)
		known := map[uint64]bool{}
		for range 100 {
			id := net.apply(net.leader(), command.GrantLease(time.Minute)).ID
			if known[id] || id < 1<<leaseRandomBits || id >= 1<<53 {
				t.Fatalf("the id %d is repeated or out of range", id)
			}
			known[id] = true
		}
		time.Sleep(time.Second)
		var next leaseIDs
		for range 100 {
			if id := next.next(time.Now()); known[id] {
				t.Errorf("another cluster repeats the id %d", id)
			}
		}
	})
}

func TestLeaseIDsGrowWhileTheClockIsSetBack(t *testing.T) {
	var ids leaseIDs
	now := time.Now()
	last := ids.next(now)
	for range 10_000 {
		now = now.Add(-time.Second)
		id := ids.next(now)
		if id <= last {
			t.Fatalf("%d follows %d, want a greater id", id, last)
		}
		last = id
	}
}

// Leases expire on time, however many there are and however slow the disk is: they share syncs, and
// a busy leader does not count as paused.
func TestManyLeasesExpireOnTime(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const (
			ttl       = 3 * time.Second
			perSecond = 1300
			atMost    = ttl + time.Second/2
		)
		cfg := net.config("n0")
		cfg.Bootstrap = true
		cfg.Store = slowStore{cfg.Store, 20 * time.Millisecond}
		net.start(cfg)
		n := net.leader()

		var mu sync.Mutex
		granted := map[uint64]time.Time{}
		var granting sync.WaitGroup
		granting.Go(func() {
			for range 10 * perSecond {
				time.Sleep(time.Second / perSecond)
				granting.Go(func() {
					id := net.apply(n, command.GrantLease(ttl)).ID
					mu.Lock()
					defer mu.Unlock()
					granted[id] = time.Now()
				})
			}
		})
		shortest, longest := time.Hour, time.Duration(0)
		for ended := 0; ended < 10*perSecond; time.Sleep(20 * time.Millisecond) {
			there := map[uint64]bool{}
			for _, l := range n.Leases() {
				there[l.ID] = true
			}
			mu.Lock()
			for id, since := range granted {
				if !there[id] {
					shortest, longest = min(shortest, time.Since(since)), max(longest, time.Since(since))
					delete(granted, id)
					ended++
				}
			}
			mu.Unlock()
		}
		granting.Wait()
		if shortest < ttl || longest > atMost {
			t.Errorf("leases of %v lasted from %v to %v, want %v at most", ttl, shortest, longest, atMost)
		}
	})
}

// A lease does not expire while it is held, and lasts for the rest of its TTL afterwards.
func TestHoldLeases(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const ttl = 3 * time.Second
		released := time.Now().Add(time.Minute)
		cfg := net.config("n0")
		cfg.Bootstrap, cfg.HoldLeases = true, func() bool { return time.Now().Before(released) }
		n := net.start(cfg)
		net.await("the node to lead", n.CaughtUp)
		net.grant(n, ttl)
		time.Sleep(time.Until(released))
		if got := net.lasts(released); got < ttl-time.Second || got > ttl+time.Second {
			t.Errorf("it lasted %v after the hold, want %v", got, ttl)
		}
	})
}
