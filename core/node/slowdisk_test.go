package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// awaitWrite returns the node that is the first to accept a write, and how long that took.
func (net *network) awaitWrite(nodes ...*testNode) (leader *testNode, took time.Duration) {
	net.t.Helper()
	began := time.Now()
	net.await("a write", func() bool {
		for _, leader = range nodes {
			ctx, cancel := context.WithTimeout(net.t.Context(), 100*time.Millisecond)
			_, err := leader.Propose(ctx, command.Write(command.Put([]byte("last"), []byte("v"))))
			if cancel(); err == nil {
				return true
			}
		}
		return false
	})
	return leader, time.Since(began)
}

// A leader whose disk hangs steps down, and follows its successor once the disk recovers.
func TestHungLeaderYields(t *testing.T) {
	for name, hang := range map[string]func(net *network, nodes []*testNode){
		"in a command": func(net *network, nodes []*testNode) {
			setSync(time.Hour, nodes[0])
			go nodes[0].Propose(net.t.Context(), command.Noop()) //nolint:errcheck // it hangs
		},
		"in Raft's main loop": func(_ *network, nodes []*testNode) {
			setSync(time.Hour, nodes[0])
			nodes[0].raft.Barrier(0)
		},
		"without a request from its successor": func(net *network, nodes []*testNode) {
			hung := nodes[0].Node.cfg.Transport.(heartbeatLink)
			hung.handlers.Delete(hung.LocalAddr())
			for _, n := range nodes[1:] {
				n.Node.cfg.Transport.(heartbeatLink).Disconnect(hung.LocalAddr())
			}
			setSync(time.Hour, nodes[0])
			go nodes[0].Propose(net.t.Context(), command.Noop()) //nolint:errcheck // it hangs
		},
		"beside drained voters": func(net *network, nodes []*testNode) {
			for _, n := range nodes[1:] {
				if err := nodes[0].SetDrained(net.t.Context(), n.ID(), true); err != nil {
					net.t.Fatal(err)
				}
			}
			setSync(time.Hour, nodes[0])
			go nodes[0].Propose(net.t.Context(), command.Noop()) //nolint:errcheck // it hangs
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.clusterOnDisks(3)
				defer setSync(0, nodes...)
				term := net.leader().Term()
				hang(net, nodes)
				leader, took := net.awaitWrite(nodes[1:]...)
				if took > 2*time.Second {
					t.Errorf("writes resumed after %v, want at most 2s", took)
				}
				time.Sleep(time.Minute)
				if got := leader.Term(); got != term+1 {
					t.Errorf("the term went from %d to %d, want one election", term, got)
				}
				_, err := nodes[0].Propose(t.Context(), command.Noop())
				if moved, ok := errors.AsType[*NotLeaderError](err); !ok || moved.Leader.ID != leader.ID() {
					t.Errorf("a write at the former leader: got %v, want it referred to %s", err, leader.ID())
				}
				setSync(0, nodes[0])
				net.heal(nodes[0])
				net.awaitKey(nodes[0], "last", "v")
				if failures := nodes[0].failures(); len(failures) > 0 {
					t.Errorf("it failed with %v", failures)
				}
			})
		})
	}
}

// When a leader's disk hangs, each of its writes soon succeeds or is referred to its successor.
func TestHungLeaderAnswersItsWrites(t *testing.T) {
	for _, size := range []int{3, 5} {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.clusterOnDisks(size)
			hung := net.leader()
			defer setSync(0, hung)
			setSync(time.Hour, hung)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			errs := make([]error, 2*maxEntriesInFlight)
			var writers sync.WaitGroup
			for i := range errs {
				writers.Go(func() {
					_, errs[i] = hung.Propose(ctx, command.Write(command.Put(fmt.Append(nil, i), []byte("v"))))
				})
				time.Sleep(maxBatchDelay + time.Millisecond)
			}
			writers.Wait()
			if errs[0] != nil || errs[len(errs)-1] == nil {
				t.Errorf("%d nodes: the first write got %v and the last %v, want only the first to succeed", size, errs[0], errs[len(errs)-1])
			}
			leader, _ := net.awaitWrite(nodes[1:]...)
			for i, err := range errs {
				if moved, ok := errors.AsType[*NotLeaderError](err); err != nil && (!ok || moved.Leader.ID != leader.ID()) {
					t.Fatalf("%d nodes: write %d got %v, want success or a referral to %s", size, i, err, leader.ID())
				}
				if value := leader.Get(fmt.Append(nil, i)).Value; (value.Len() > 0) != (err == nil) {
					t.Fatalf("%d nodes: write %d got error %v, and the new leader has %q", size, i, err, value)
				}
			}
		})
	}
}

// A leader commits without its disk only what a majority of the voters have on theirs. Reads then see
// the entry, but no snapshot includes it until the leader has stored it too.
func TestCommitOnFollowers(t *testing.T) {
	for _, tt := range []struct {
		size, hung, nonvoters int
		want                  bool
	}{
		{1, 1, 0, false},
		{2, 1, 0, false},
		{3, 1, 0, true},
		{3, 2, 0, false},
		{4, 2, 0, false},
		{5, 2, 0, true},
		{5, 3, 0, false},
		{5, 2, 2, false},
	} {
		t.Run(fmt.Sprintf("%d of %d hang, with %d non-voters", tt.hung, tt.size, tt.nonvoters), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.clusterOnDisks(tt.size, func(c *Config) { c.KeepSlowLeader = true })
				leader := net.leader()
				for _, n := range nodes[tt.size-tt.nonvoters:] {
					if err := leader.raft.DemoteVoter(n.raftID(), 0, 0).Error(); err != nil {
						t.Fatal(err)
					}
				}
				defer setSync(0, nodes...)
				setSync(time.Hour, nodes[:tt.hung]...)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				time.AfterFunc(100*time.Millisecond, func() { leader.raft.CommitOnFollowers(ctx) })
				if _, err := leader.Propose(ctx, command.Write(command.Put([]byte("k"), []byte("v")))); (err == nil) != tt.want {
					t.Fatalf("got error %v, want success: %v", err, tt.want)
				}
				if !tt.want {
					return
				}
				if index, err := leader.ReadIndex(ctx); err != nil || index != leader.raft.LastIndex() {
					t.Errorf("got the read index %d (%v), want %d", index, err, leader.raft.LastIndex())
				}
				net.awaitKey(nodes[tt.hung], "k", "v")
				snapshot := leader.raft.Snapshot()
				time.Sleep(time.Second)
				if all, _ := leader.cfg.Snapshots.List(); len(all) > 0 {
					t.Errorf("a snapshot includes entry %d, which is not stored", all[0].Index)
				}
				setSync(0, nodes...)
				if err := snapshot.Error(); err != nil {
					t.Errorf("the snapshot: %v", err)
				}
			})
		})
	}
}

// writeEverywhere writes to whichever node leads.
func (net *network) writeEverywhere(nodes []*testNode) (stop func()) {
	return net.repeat(100*time.Millisecond, func(ctx context.Context) {
		for _, n := range nodes {
			_, _ = n.Propose(ctx, command.Write(command.Put([]byte("other"), nil)))
		}
	})
}

// A leader whose disk is much slower than the others steps down once, reports why, and is not elected
// again until it has recovered.
func TestSlowLeaderYields(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var events atomic.Int32
		nodes := net.clusterOnDisks(3, func(c *Config) {
			c.OnEvent = func(e Event) {
				if e.Kind == LeaderYielded && e.Member == "n0" && strings.Contains(e.Reason, "200ms") {
					events.Add(1)
				}
			}
		})
		slow, term := nodes[0], net.leader().Term()
		setSync(200*time.Millisecond, slow)
		stop := net.writeEverywhere(nodes)
		time.Sleep(10 * time.Second)
		leader, took := net.awaitWrite(nodes[1:]...)
		if took > 100*time.Millisecond {
			t.Errorf("after 10 s a write takes %v", took)
		}
		time.Sleep(30 * time.Second)
		stop()
		if leader.Term() != term+1 || events.Load() != 1 || slow.Yielded() == "" || !slow.yields() {
			t.Errorf("the term went from %d to %d, with %d events and the reason %q", term, leader.Term(), events.Load(), slow.Yielded())
		}
		time.Sleep(10 * time.Second) // it catches up
		if to, err := leader.MoveLeadership(t.Context(), ""); err != nil || to == slow.ID() {
			t.Errorf("the next leader is %s (%v), want another than %s", to, err, slow.ID())
		}
		setSync(0, slow)
		defer net.writeEverywhere(nodes)()
		net.await("its recovery", func() bool { return slow.Yielded() == "" && !slow.yields() })
	})
}
