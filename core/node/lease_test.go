package node

import (
	"context"
	"errors"
	"sync"
	"testing"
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

// A new cluster does not reuse the ids of its predecessor, whose clients may still hold leases.
func TestLeaseIDsAreNotRepeated(t *testing.T) {
	known := map[uint64]bool{}
	for _, founded := range []time.Duration{time.Second, time.Minute} {
		bubble(t, func(t *testing.T, net *network) {
			time.Sleep(founded)
			net.cluster(1)
			for range 100 {
				id := net.apply(net.leader(), command.GrantLease(time.Minute)).ID
				if known[id] || id >= 1<<53 {
					t.Fatalf("the id %d is repeated or out of range", id)
				}
				known[id] = true
			}
		})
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
