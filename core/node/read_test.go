package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/command"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node/internal/raftguard"
	"github.com/forkbikash/keyval/core/tick"
)

// readIndexOf asks the presumed leader as nodes do over HTTP, which partitions of the Raft network
// do not affect.
func (net *network) readIndexOf(nodes []*testNode) func(context.Context, Peer) (uint64, error) {
	return func(ctx context.Context, leader Peer) (uint64, error) {
		for _, n := range nodes {
			if n.ID() == leader.ID {
				return n.ReadIndex(ctx)
			}
		}
		return 0, errors.New("nobody has that id")
	}
}

func (n *testNode) read(t *testing.T, within time.Duration, o ReadOptions) (time.Duration, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	return n.ReadBarrier(ctx, o)
}

// readWitness checks reads against what was seen before they began.
type readWitness struct {
	mu            sync.Mutex
	acked, linear uint64 // newest revisions of writes, and of linearizable reads as well
	served        map[string]int
}

func (w *readWitness) floors() (acked, linear uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acked, w.linear
}

func (w *readWitness) add(what string, revision uint64, linearizable, write bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.served[what]++
	if write {
		w.acked = max(w.acked, revision)
	}
	if linearizable {
		w.linear = max(w.linear, revision)
	}
}

// Whatever happens to the network and to leadership, a read shows all writes that were acknowledged
// before it began. A linearizable read also shows everything that an earlier one did.
func TestReadsShowAcknowledgedWrites(t *testing.T) {
	for seed := range uint64(2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.cluster(3 + 2*int(seed%2))
				h := &readWitness{served: map[string]int{}}
				ctx, stop := context.WithCancel(t.Context())
				var clients sync.WaitGroup
				for _, n := range nodes {
					clients.Go(func() { keepWriting(ctx, n, h) })
					for _, level := range []Consistency{ReadLeader, ReadLinearizable, ReadStrong} {
						clients.Go(func() {
							keepReading(ctx, t, n, ReadOptions{Consistency: level, AskLeader: net.readIndexOf(nodes)}, h)
						})
					}
				}
				disturb(net, nodes, rand.New(rand.NewPCG(seed, 0)), 20)
				stop()
				clients.Wait()
				for _, what := range []string{"write", "leader", "linearizable", "strong", "linearizable elsewhere"} {
					if h.served[what] < 20 {
						t.Errorf("only %d of %s were served: %v", h.served[what], what, h.served)
					}
				}
			})
		})
	}
}

func keepWriting(ctx context.Context, n *testNode, h *readWitness) {
	for ctx.Err() == nil {
		short, cancel := context.WithTimeout(ctx, time.Second)
		result, err := n.Propose(short, command.Write(command.Put([]byte("k"), []byte("v"))))
		cancel()
		if err == nil {
			h.add("write", result.Revision, true, true)
		}
		tick.Sleep(ctx, 50*time.Millisecond)
	}
}

func keepReading(ctx context.Context, t *testing.T, n *testNode, o ReadOptions, h *readWitness) {
	for ctx.Err() == nil {
		acked, floor := h.floors()
		if o.Consistency == ReadLeader {
			floor = acked
		}
		short, cancel := context.WithTimeout(ctx, time.Second)
		_, err := n.ReadBarrier(short, o)
		cancel()
		if err == nil {
			revision := n.Get([]byte("k")).Revision
			if revision < floor {
				t.Errorf("a %v read of %s shows revision %d after %d was known", o.Consistency, n.ID(), revision, floor)
			}
			what := o.Consistency.String()
			if n.raft.State() != raft.Leader {
				what += " elsewhere"
			}
			h.add(what, revision, o.Consistency != ReadLeader, false)
		}
		tick.Sleep(ctx, 30*time.Millisecond)
	}
}

// disturb partitions nodes, mostly leaders, and triggers leadership transfers.
func disturb(net *network, nodes []*testNode, r *rand.Rand, times int) {
	for range times {
		victim := nodes[r.IntN(len(nodes))]
		if i := slices.IndexFunc(nodes, func(n *testNode) bool { return n.raft.State() == raft.Leader }); i >= 0 && r.IntN(4) > 0 {
			victim = nodes[i]
		}
		if r.IntN(3) == 0 {
			victim.HandOver()
		} else {
			net.isolate(victim)
		}
		time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
		net.heal(victim)
		time.Sleep(time.Duration(r.IntN(1500)) * time.Millisecond)
	}
}

// A partitioned leader serves reads under its lease while no other node can lead, and afterwards
// only stale reads, which it reports as stale.
func TestDeposedLeaderServesNothingNew(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		old := net.leader()
		net.put(old, "k", "v1")
		if _, err := old.read(t, time.Second, ReadOptions{Consistency: ReadLeader}); err != nil {
			t.Errorf("the leader refuses a read: %v", err)
		}
		net.isolate(old)
		began := time.Now()
		if _, err := old.read(t, time.Minute, ReadOptions{Consistency: ReadLinearizable}); !errors.Is(err, ErrNoLeader) {
			t.Errorf("a linearizable read: got %v, want %v", err, ErrNoLeader)
		}
		if took := time.Since(began); took > 2*old.cfg.Timing.withDefaults().HeartbeatTimeout {
			t.Errorf("it took %v to refuse", took)
		}
		leader := net.leader()
		net.put(leader, "k", "v2")
		for _, level := range []Consistency{ReadLeader, ReadLinearizable, ReadStrong} {
			o := ReadOptions{Consistency: level, AskLeader: net.readIndexOf(nodes)}
			if _, err := old.read(t, 5*time.Second, o); err == nil {
				t.Errorf("a deposed leader served a %v read", level)
			}
			if _, err := leader.read(t, 5*time.Second, o); err != nil {
				t.Errorf("the new leader refused a %v read: %v", level, err)
			}
		}
		age, err := old.read(t, time.Second, ReadOptions{})
		if least := time.Since(began); err != nil || age < least {
			t.Errorf("its state is %v old (%v), want at least %v", age, err, least)
		}
		net.heal(old)
		if _, err := old.read(t, time.Minute, ReadOptions{Consistency: ReadLinearizable, AskLeader: net.readIndexOf(nodes)}); err == nil {
			if got := old.Get([]byte("k")); got.Value.String() != "v2" {
				t.Errorf("a linearizable read shows %q", got.Value)
			}
		}
	})
}

// valve lets only heartbeats through while it is closed.
type valve struct {
	raft.LoopbackTransport
	closed    *atomic.Bool
	handedOff func() // called when a node gets a leadership transfer request
}

func (v valve) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if v.closed.Load() && !raftguard.IsHeartbeat(args) {
		return errors.New("the valve is closed")
	}
	return v.LoopbackTransport.AppendEntries(id, target, args, resp)
}

func (v valve) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (v valve) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	err := v.LoopbackTransport.TimeoutNow(id, target, args, resp)
	v.handedOff()
	return err
}

// A new leader that has committed nothing yet does not know which of the entries
// in its log were acknowledged.
func TestNewLeaderWaitsForItsFirstCommand(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var closed atomic.Bool
		net.wrap = func(t raft.LoopbackTransport) raft.Transport { return valve{t, &closed, func() {}} }
		nodes := net.cluster(3)
		old := net.leader()
		net.put(old, "k", "v1")
		time.Sleep(time.Second)
		net.put(old, "k", "v2") // the others have it, and do not know that it is committed
		net.isolate(old)
		closed.Store(true)
		others := slices.DeleteFunc(nodes, func(n *testNode) bool { return n == old })
		var leader *testNode
		net.await("a new leader", func() bool {
			i := slices.IndexFunc(others, func(n *testNode) bool { return n.raft.State() == raft.Leader })
			if i >= 0 {
				leader = others[i]
			}
			return i >= 0
		})
		for _, level := range []Consistency{ReadLeader, ReadLinearizable} {
			_, err := leader.read(t, 200*time.Millisecond, ReadOptions{Consistency: level})
			if got := leader.Get([]byte("k")); err == nil && got.Value.String() != "v2" {
				t.Errorf("a %v read shows %q after v2 was acknowledged", level, got.Value)
			}
		}
		closed.Store(false)
		if _, err := net.leader().read(t, time.Minute, ReadOptions{Consistency: ReadLinearizable}); err != nil {
			t.Error(err)
		}
		net.awaitKey(net.leader(), "k", "v2")
	})
}

// A sole voter needs no round, but after a restart it leads before it has applied its log.
func TestReadIndexOfRestartedSoleVoter(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.cluster(1)[0]
		net.put(n, "k", "v")
		cfg, written := n.cfg, n.applied().index
		net.kill(n)
		cfg.Bootstrap, cfg.Store = false, slowStore{cfg.Store, 200 * time.Millisecond}
		n = net.start(cfg)
		net.await("the node to lead", n.leadsAlone)
		if index, err := n.ReadIndex(t.Context()); index < written {
			t.Errorf("got %d, %v, want at least %d", index, err, written)
		}
	})
}

// The target of a leadership transfer does not wait for the lease to end.
func TestLeaseEndsWithAHandOver(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		var old *testNode
		net.wrap = func(t raft.LoopbackTransport) raft.Transport {
			return valve{t, new(atomic.Bool), func() { net.isolate(old) }}
		}
		net.cluster(3)
		old = net.leader()
		net.put(old, "k", "v1")
		var handing sync.WaitGroup
		handing.Go(old.HandOver)
		net.await("another leader", func() bool {
			for _, n := range net.nodes {
				if n != old && n.raft.State() == raft.Leader {
					net.put(n, "k", "v2")
					return true
				}
			}
			return false
		})
		if _, err := old.read(t, time.Second, ReadOptions{Consistency: ReadLeader}); err == nil {
			t.Errorf("it reads %q by its lease after v2 was acknowledged", old.Get([]byte("k")).Value)
		}
		handing.Wait()
	})
}

func TestAgeOfStaleReads(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		alone := net.found()
		time.Sleep(time.Minute)
		if age, err := alone.read(t, time.Second, ReadOptions{MaxStale: 1}); age != 0 || err != nil {
			t.Errorf("the only member: %v old, %v", age, err)
		}
		nodes := []*testNode{alone, net.join(net.config("n1")), net.join(net.config("n2"))}
		fresh := ReadOptions{MaxStale: 300 * time.Millisecond}
		for _, n := range nodes {
			n.MarkCatchUp(0)
			net.await("a fresh state of "+n.ID(), func() bool {
				_, err := n.read(t, time.Second, fresh)
				return err == nil
			})
		}
		time.Sleep(time.Minute) // nothing is written
		for _, n := range nodes {
			if age, err := n.read(t, time.Second, fresh); err != nil || age < 0 || age > fresh.MaxStale {
				t.Errorf("%s after an idle minute: %v old, %v", n.ID(), age, err)
			}
		}
		lost := nodes[2]
		net.isolate(lost)
		time.Sleep(time.Minute)
		if _, err := lost.read(t, time.Second, fresh); !errors.Is(err, ErrTooStale) {
			t.Errorf("cut off for a minute: got %v, want %v", err, ErrTooStale)
		}
		if age, err := lost.read(t, time.Second, ReadOptions{}); err != nil || age < time.Minute || age > time.Minute+time.Second {
			t.Errorf("cut off for a minute: %v old, %v", age, err)
		}
	})
}

// A commit report does not count if its leader has committed nothing yet or is deposed.
func TestReportsOfLeaders(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		n := net.found()
		net.put(n, "k", "v")
		synctest.Wait() // a write is answered before its batch counts as applied
		applied, term := n.State().Index()
		counts := func(told commitReport) bool {
			n.reports.awaited, n.reports.newest = commitReport{}, commitReport{}
			n.noteCommit(told)
			return n.reports.asOf.Load() != nil
		}
		now := time.Now()
		for _, told := range []commitReport{
			{now, term + 1, 1},       // newer than what is applied here
			{now, term - 1, applied}, // deposed
			{now, term, applied + 1}, // not applied yet
			{now, term, 0},           // a heartbeat
		} {
			if counts(told) {
				t.Errorf("%+v counts while %d of term %d is applied", told, applied, term)
			}
		}
		if !counts(commitReport{now, term, applied}) {
			t.Error("a commit index that is applied does not count")
		}
	})
}

// A follower whose syncs take longer than a heartbeat timeout gets its reports that far apart.
func TestFollowerWithSlowSyncsIsCurrent(t *testing.T) {
	for _, sync := range []time.Duration{1200 * time.Millisecond, 3 * time.Second} {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.clusterOnDisks(3)
			leader, slow := nodes[0], nodes[2]
			setSync(sync, slow)
			defer setSync(0, slow)
			for began := time.Now(); time.Since(began) < 2*maxLeaderless; time.Sleep(200 * time.Millisecond) {
				net.put(leader, "k", "v")
				if err := slow.CheckLeader(); err != nil {
					t.Fatalf("syncs of %v, after %v: %v", sync, time.Since(began), err)
				}
			}
		})
	}
}

func TestMinRevision(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		leader := net.leader()
		next := leader.Status().Revision + 1
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var waiting sync.WaitGroup
		for _, n := range nodes {
			n.MarkCatchUp(0)
			if _, err := n.read(t, time.Second, ReadOptions{MinRevision: next}); !errors.Is(err, ErrRevisionNotReached) {
				t.Errorf("%s: got %v, want %v", n.ID(), err, ErrRevisionNotReached)
			}
			waiting.Go(func() {
				if _, err := n.ReadBarrier(ctx, ReadOptions{MinRevision: next}); err != nil || n.Get([]byte("k")).Revision < next {
					t.Errorf("%s: %v", n.ID(), err)
				}
			})
		}
		net.put(leader, "k", "v")
		waiting.Wait()
	})
}

// With three voters, the leader and the asking follower form a quorum, if the follower is in the
// leader's term.
func TestReadIndexForAFollower(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		leader := net.leader()
		var others []*testNode
		for _, n := range nodes {
			if n != leader {
				others = append(others, n)
			}
		}
		net.put(leader, "k", "v")
		index, _ := leader.State().Index()
		term := leader.Term()
		net.isolate(leader) // which cannot reach any member now
		for _, tt := range []struct {
			name, follower string
			term           uint64
			want           error
		}{
			{"of the leader's term", others[0].ID(), term, nil},
			{"that has voted since", others[0].ID(), term + 1, context.DeadlineExceeded},
			{"that is the leader", leader.ID(), term, context.DeadlineExceeded},
			{"that is no member", "n9", term, context.DeadlineExceeded},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			got, err := leader.ReadIndexFor(ctx, tt.follower, tt.term)
			cancel()
			if !errors.Is(err, tt.want) || err == nil && got != index {
				t.Errorf("a follower %s: got index %d and error %v, want %d and %v", tt.name, got, err, index, tt.want)
			}
		}
	})
}

// With five voters, the leader and one follower are not a quorum.
func TestReadIndexNeedsAQuorum(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(5)
		leader, follower := net.leader(), nodes[4]
		if follower == leader {
			follower = nodes[3]
		}
		net.isolate(leader)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if index, err := leader.ReadIndexFor(ctx, follower.ID(), leader.Term()); err == nil {
			t.Errorf("got index %d from two of five", index)
		}
	})
}

// slowLink delays each request that has entries.
type slowLink struct{ raft.LoopbackTransport }

func (s slowLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if len(args.Entries) > 1 {
		time.Sleep(300 * time.Millisecond)
	}
	return s.LoopbackTransport.AppendEntries(id, target, args, resp)
}

func (slowLink) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// A follower that is catching up learns of commits step by step, which does not make its state
// fresh.
func TestMaxStaleWhileCatchingUp(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { return slowLink{l} }
		nodes := net.cluster(3)
		leader, behind := net.leader(), nodes[1]
		if behind == leader {
			behind = nodes[2]
		}
		behind.MarkCatchUp(0)
		net.await("it to have begun", behind.CaughtUp)
		net.isolate(behind)
		const writes = 2000 // six requests, which grow to 16 MiB
		for i := range writes {
			net.put(leader, "k", fmt.Sprintf("%16384d", i))
		}
		last := leader.Get([]byte("k")).Revision
		time.Sleep(time.Second)
		net.heal(behind)
		refused := 0
		for behind.Get([]byte("k")).Revision < last {
			age, err := behind.ReadBarrier(t.Context(), ReadOptions{MaxStale: time.Second})
			if seen := behind.Get([]byte("k")).Revision; err == nil && seen < last {
				t.Fatalf("a state of %v ago, it says, lacks %d revisions that are older", age, last-seen)
			}
			refused++
			time.Sleep(20 * time.Millisecond)
		}
		if refused < 20 {
			t.Errorf("it caught up within %d looks, which shows nothing", refused)
		}
		net.await("a fresh state", func() bool {
			_, err := behind.ReadBarrier(t.Context(), ReadOptions{MaxStale: time.Second})
			return err == nil
		})
	})
}

// A follower can serve a committed entry before the leader has applied it. A later read on the
// leader must not return an older state.
func TestReadsWaitForASlowApply(t *testing.T) {
	for _, level := range []Consistency{ReadLeader, ReadLinearizable, ReadStrong} {
		t.Run(level.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				var delay atomic.Int64
				nodes := net.clusterOnDisks(3, func(c *Config) {
					if c.Bootstrap {
						c.OnChange = func(Change) { time.Sleep(time.Duration(delay.Swap(0))) }
					}
				})
				leader, follower := net.leader(), nodes[1]
				var writes sync.WaitGroup
				defer writes.Wait()
				delay.Store(int64(3 * time.Second))
				writes.Go(func() { net.apply(leader, command.Configure(&pb.Settings{MaxValueBytes: new(uint64(1 << 20))})) })
				time.Sleep(100 * time.Millisecond)
				writes.Go(func() { net.put(leader, "k", "v") })
				net.awaitKey(follower, "k", "v")
				if leader.Get([]byte("k")).Found || !leader.lease.use() {
					t.Fatal("the leader has already applied the write, or has lost its lease")
				}
				_, err := leader.read(t, time.Minute, ReadOptions{Consistency: level})
				if got := leader.Get([]byte("k")); err != nil || !got.Found {
					t.Errorf("got %+v, %v, after a follower served the key", got, err)
				}
			})
		})
	}
}
