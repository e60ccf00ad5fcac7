package node

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// A node whose disk hangs soon refuses a linearizable read, which another node can serve.
func TestHungNodeRefusesReads(t *testing.T) {
	for name, i := range map[string]int{"former leader": 0, "follower": 2} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.clusterOnDisks(3)
				time.Sleep(3 * time.Second) // followers learn their age
				defer setSync(0, nodes...)
				setSync(time.Hour, nodes[i])
				defer net.writeEverywhere(nodes)()
				time.Sleep(2 * time.Second)
				if held, healthy := nodes[i].HeldByDisk(), nodes[1].HeldByDisk(); !held || healthy {
					t.Errorf("HeldByDisk is %t, and %t for a healthy node", held, healthy)
				}
				_, err := nodes[i].read(t, 2*time.Second, ReadOptions{Consistency: ReadLinearizable, AskLeader: net.readIndexOf(nodes)})
				if !errors.Is(err, ErrTooStale) || !strings.Contains(err.Error(), "disk") {
					t.Errorf("got %v, want %v because of the disk", err, ErrTooStale)
				}
			})
		})
	}
}

// Nodes whose disks hang refer writes to each new leader, and a transfer does not wait for them.
func TestHungNodesKnowTheLeader(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.clusterOnDisks(5)
		leader, hung := net.leader(), nodes[:2]
		defer setSync(0, hung...)
		setSync(time.Hour, hung...)
		for _, next := range nodes[2:] {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			written := make(chan error, 1)
			go func() {
				_, err := leader.Propose(ctx, command.Noop())
				written <- err
			}()
			time.Sleep(200 * time.Millisecond)
			_, err := leader.MoveLeadership(ctx, next.ID())
			if err := errors.Join(err, ctx.Err(), <-written); err != nil {
				t.Errorf("a write, and then a transfer to %s: %v", next.ID(), err)
			}
			cancel()
			leader = next
			time.Sleep(3 * time.Second)
			for _, n := range hung {
				if got, _ := n.Leader(); got.ID != next.ID() {
					t.Fatalf("%s says that %q leads, want %s", n.ID(), got.ID, next.ID())
				}
			}
		}
	})
}

// A leader is not stalled: no change is made without it.
func TestCheckStalled(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.clusterOnDisks(3)
		check := func(after time.Duration, want error) {
			t.Helper()
			time.Sleep(after)
			if leader, follower := nodes[0].CheckStalled(), nodes[1].CheckStalled(); leader != nil || !errors.Is(follower, want) {
				t.Errorf("got %v at the leader and %v at a follower, want nil and %v", leader, follower, want)
			}
		}
		setSync(time.Hour, nodes...)
		go nodes[0].Propose(t.Context(), command.Noop()) //nolint:errcheck // it hangs
		check(4*time.Second, nil)
		check(2*time.Second, ErrTooStale)
		setSync(0, nodes...)
		check(time.Second, nil)
	})
}

// The members no longer answer a former leader, which must not report them as silent.
func TestHungFormerLeaderBlamesNoMember(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.clusterOnDisks(3)
		defer setSync(0, nodes...)
		setSync(time.Hour, nodes[0])
		defer net.writeEverywhere(nodes)()
		time.Sleep(peers.LongSilence + 10*time.Second)
		if silent := nodes[0].Silent(); len(silent) > 0 {
			t.Errorf("Silent() = %v, want none", silent)
		}
	})
}

// A membership change makes Raft's main loop wait for the disk. The writes behind it go to the next leader.
func TestWritesBehindHungMembershipChange(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.clusterOnDisks(5)
		time.Sleep(3 * time.Second)
		var calls sync.WaitGroup
		defer calls.Wait()
		defer setSync(0, nodes...)
		setSync(time.Hour, nodes[0])
		calls.Go(func() { _ = nodes[0].Remove(t.Context(), "n4", false) }) // it hangs
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		written := make(chan error, 2)
		for range cap(written) {
			time.Sleep(250 * time.Millisecond)
			calls.Go(func() {
				_, err := nodes[0].Propose(ctx, command.Noop())
				written <- err
			})
		}
		for range cap(written) {
			if err := <-written; !errors.As(err, new(*NotLeaderError)) {
				t.Errorf("got %v, want a referral to the next leader", err)
			}
		}
	})
}
