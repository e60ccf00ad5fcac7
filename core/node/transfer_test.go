package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node/internal/peers"
)

// The current leader's request is honored, even from an older release, which names no term.
func TestLeaderHandsOver(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		first := net.leader()
		first.HandOver()
		second := net.leader()
		if second == first {
			t.Errorf("%s leads on", first.ID())
		}
		for _, n := range net.nodes {
			if n == second {
				continue
			}
			older := &raft.TimeoutNowRequest{
				ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(second.ID()), Addr: []byte(second.cfg.RaftAddr),
			}
			if err := second.trans.TimeoutNow("", n.trans.LocalAddr(), older, new(raft.TimeoutNowResponse)); err != nil {
				t.Error(err)
			}
			net.await("another leader", func() bool { return second.raft.State() != raft.Leader })
			break
		}
	})
}

// No write is rejected or lost during a leadership transfer: it is applied first, or learns the new
// leader. When HandOver returns, there is one.
func TestWritesWaitForTheSuccessor(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(5)
		for range 10 {
			leader := net.leader()
			ctx, stop := context.WithCancel(t.Context())
			var writing sync.WaitGroup
			for i := range 8 {
				writing.Go(func() {
					var elsewhere *NotLeaderError
					for ctx.Err() == nil {
						err := leader.propose(context.WithoutCancel(ctx), command.Write(command.Put([]byte{byte(i)}, nil)))
						if errors.As(err, &elsewhere) && elsewhere.Leader.ID != leader.ID() {
							return
						}
						if err != nil {
							t.Errorf("a write met with %v", err)
							return
						}
						time.Sleep(100 * time.Microsecond)
					}
				})
			}
			time.Sleep(10 * time.Millisecond)
			leader.HandOver()
			now, known := leader.Leader()
			if !known || now.ID == leader.ID() || net.nodes[now.RaftAddr].raft.State() != raft.Leader {
				t.Errorf("after the hand-over %v leads, %t", now, known)
			}
			time.Sleep(100 * time.Millisecond)
			stop()
			writing.Wait()
		}
	})
}

// A leader transfers leadership to a live voter. hashicorp/raft picks the first that has all
// entries, which may have died since.
func TestHandOverChoosesLiveVoter(t *testing.T) {
	for range 5 {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.cluster(5)
			time.Sleep(5 * time.Second)
			leader := net.leader()
			for _, n := range nodes { // the first that raft would take
				if n != leader {
					net.kill(n)
					break
				}
			}
			time.Sleep(5 * time.Second)
			began := time.Now()
			leader.HandOver()
			if net.leader() == leader {
				t.Errorf("the leader leads on after %v", time.Since(began))
			}
		})
	}
}

func TestLeadershipMovesOnRequest(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		first := net.leader()
		if to, err := first.MoveLeadership(t.Context(), first.ID()); err != nil || to != first.ID() {
			t.Errorf("to itself: %s, %v", to, err)
		}
		for _, n := range nodes {
			if to, err := net.leader().MoveLeadership(t.Context(), n.ID()); err != nil || to != n.ID() || net.leader() != n {
				t.Errorf("to %s: %s leads, %v", n.ID(), to, err)
			}
		}
		old := net.leader()
		if to, err := old.MoveLeadership(t.Context(), ""); err != nil || to == old.ID() || net.leader().ID() != to {
			t.Errorf("to any other: %s, %v", to, err)
		}
		if _, err := old.MoveLeadership(t.Context(), ""); !errors.As(err, new(*NotLeaderError)) {
			t.Errorf("a follower gave %v", err)
		}
		leader, gone := net.leader(), old
		net.isolate(gone)
		time.Sleep(10 * time.Second)
		for id, want := range map[string]string{gone.ID(): api.RefusedUnreachable, "stranger": api.RefusedNotMember} {
			var refusal *Refusal
			if _, err := leader.MoveLeadership(t.Context(), id); !errors.As(err, &refusal) || refusal.Code != want || net.leader() != leader {
				t.Errorf("to %s gave %v, want %s", id, err, want)
			}
		}
	})
}

// Two concurrent requests get the same answer, and leadership moves once.
func TestConcurrentLeadershipTransfers(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		leader := net.leader()
		time.Sleep(time.Second)
		term := leader.Term()
		moved := make(chan string, 2)
		for range 2 {
			go func() {
				to, err := leader.MoveLeadership(t.Context(), "")
				if elsewhere, ok := errors.AsType[*NotLeaderError](err); ok {
					to = elsewhere.Leader.ID
				} else if err != nil {
					t.Error(err)
				}
				moved <- to
			}()
		}
		if one, other := <-moved, <-moved; one != other || one == leader.ID() || leader.Term() != term+1 {
			t.Errorf("it moved to %q and %q, by term %d after %d", one, other, leader.Term(), term)
		}
	})
}

func refusedAs(t *testing.T, what string, err error, code string) {
	t.Helper()
	var r *Refusal
	if !errors.As(err, &r) || r.Code != code {
		t.Errorf("%s: got %v, want a refusal %s", what, err, code)
	}
}

func TestDrainedLeaderHandsOver(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.cluster(3)
		first := net.leader()
		for range 2 { // it is idempotent
			if err := net.leader().SetDrained(t.Context(), first.ID(), true); err != nil {
				t.Fatal(err)
			}
			if _, leads := first.Leader(); leads && first == net.leader() {
				t.Fatalf("%s leads on", first.ID())
			}
		}
		leader := net.leader()
		if i := slices.IndexFunc(leader.Cluster().Members, func(m Member) bool { return m.ID == first.ID() && m.Drained && m.Role == RoleVoter }); i < 0 {
			t.Errorf("the members are %+v", leader.Cluster().Members)
		}
		_, err := leader.MoveLeadership(t.Context(), first.ID())
		refusedAs(t, "to the drained node", err, api.RefusedDrained)
		if to, err := leader.MoveLeadership(t.Context(), ""); err != nil || to == first.ID() {
			t.Errorf("to any other: %s, %v", to, err)
		}
		net.await("its record", first.Recorded)
		net.await("the new leader", func() bool {
			known, ok := first.Leader()
			return ok && known.ID == net.leader().ID()
		})

		refusedAs(t, "a stranger", net.leader().SetDrained(t.Context(), "n9", true), api.RefusedNotMember)
		if err := first.SetDrained(t.Context(), "n0", true); !errors.As(err, new(*NotLeaderError)) {
			t.Errorf("a follower gave %v", err)
		}
		if err := net.leader().SetDrained(t.Context(), first.ID(), false); err != nil {
			t.Fatal(err)
		}
		if to, err := net.leader().MoveLeadership(t.Context(), first.ID()); err != nil || to != first.ID() {
			t.Errorf("to the node that is drained no more: %s, %v", to, err)
		}
	})
}

// A drained node leads if no other can, until another can.
func TestDrainedNodeLeadsAsLastResort(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		for _, n := range nodes {
			if err := net.leader().SetDrained(t.Context(), n.ID(), true); err != nil {
				t.Fatal(err)
			}
		}
		leader := net.leader()
		net.put(leader, "k", "v")
		_, err := leader.MoveLeadership(t.Context(), "")
		refusedAs(t, "to any other", err, api.RefusedDrained)

		// A stopping node still transfers leadership.
		time.Sleep(time.Second)
		before := time.Now()
		if err := leader.Close(); err != nil {
			t.Fatal(err)
		}
		leader.up = false
		next := net.leader()
		if took := time.Since(before); took > time.Second {
			t.Errorf("no leader for %v", took)
		}
		back := net.start(leader.cfg)
		if err := next.SetDrained(t.Context(), back.ID(), false); err != nil {
			t.Fatal(err)
		}
		net.await("the one that may lead", func() bool { return net.leader() == back })
	})
}

// A drained voter does not slow down elections. It still wins about one in a hundred, when the
// others split the vote, and then transfers leadership. A voter that is not drained wins a third.
// Elections are random, so the bounds are far from both.
func TestDrainedNodeIsNotElected(t *testing.T) {
	const rounds = 60
	won, slow := 0, 0
	for round := range rounds {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.cluster(3 + 2*(round%2))
			if err := net.leader().SetDrained(t.Context(), "n1", true); err != nil {
				t.Fatal(err)
			}
			time.Sleep(3*time.Second + time.Duration(round%20)*17*time.Millisecond)
			before := nodes[1].established.Load()
			net.kill(net.leader())
			began := time.Now()
			net.await("another to lead", func() bool { return net.leader() != nodes[1] })
			if nodes[1].established.Load() != before {
				won++
			}
			if time.Since(began) > 4*time.Second { // time for one split vote
				slow++
			}
		})
	}
	t.Logf("the drained node won %d of %d elections, and %d were slow", won, rounds, slow)
	if won > 8 || slow > 2 {
		t.Error("want at most 8 that it wins, and 2 slow ones")
	}
}

// All nodes restart, the drained one first. Only their logs record that it is drained.
func TestDrainedNodeIsNotElectedAfterARestartOfAll(t *testing.T) {
	for round := range 10 {
		bubble(t, func(t *testing.T, net *network) {
			nodes := net.cluster(3)
			if err := net.leader().SetDrained(t.Context(), "n1", true); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			for _, n := range nodes {
				net.kill(n)
			}
			first := net.start(nodes[1].cfg)
			time.Sleep(time.Duration(round) * 300 * time.Millisecond)
			net.start(nodes[2].cfg)
			leader := net.leader()
			if led := first.established.Load(); led != 0 {
				t.Errorf("the drained node led in term %d, and %s does now", led, leader.ID())
			}
		})
	}
}

// Only the drained node has the last write, so no other node can be elected.
func TestDrainedNodeWithNewestLogLeadsBriefly(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		if err := net.leader().SetDrained(t.Context(), "n1", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		leader := net.leader()
		leader.trans.Disconnect(nodes[2].trans.LocalAddr())
		net.put(leader, "k", "v")
		net.kill(leader)
		began := time.Now()
		if next := net.leader(); next != nodes[2] {
			net.await("the other to lead", func() bool { return net.leader() == nodes[2] })
		}
		if nodes[1].established.Load() == 0 {
			t.Error("the drained node never led: this tests nothing")
		}
		if took := time.Since(began); took > 1400*time.Millisecond {
			t.Errorf("it took %v until the other led", took)
		}
		net.awaitKey(nodes[2], "k", "v")
	})
}

// All nodes that are not drained are dead.
func TestDrainedNodesElectOneOfThem(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(5)
		for _, n := range nodes[1:4] {
			if err := net.leader().SetDrained(t.Context(), n.ID(), true); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		net.kill(nodes[4])
		net.kill(nodes[0])
		began := time.Now()
		net.put(net.leader(), "k", "v")
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("no leader for %v", took)
		}
		back := net.start(nodes[4].cfg)
		net.await("the one that may lead", func() bool { return net.leader() == back })
	})
}

// slowAmongDrained starts a cluster in which n0 leads, n1 is drained, and n2 has a slow disk.
func (net *network) slowAmongDrained() []*testNode {
	net.t.Helper()
	nodes := net.clusterOnDisks(3)
	if err := net.leader().SetDrained(net.t.Context(), "n1", true); err != nil {
		net.t.Fatal(err)
	}
	setSync(700*time.Millisecond, nodes[2])
	net.put(nodes[0], "k", "v")
	time.Sleep(3 * time.Second)
	return nodes
}

// A transfer to a member that is too slow to win is refused, until its disk has recovered.
func TestTransferToSlowDisk(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.slowAmongDrained()
		defer setSync(0, nodes...)
		leader, term := nodes[0], nodes[0].Term()
		for _, id := range []string{"n2", ""} {
			_, err := leader.MoveLeadership(t.Context(), id)
			if refusedAs(t, "to a slow member", err, api.RefusedBehind); err == nil || !strings.Contains(err.Error(), "disk takes 700ms") {
				t.Fatalf("got %v, want an error that names the disk", err)
			}
		}
		time.Sleep(5 * time.Second)
		if got := net.leader().Term(); got != term {
			t.Fatalf("the term went from %d to %d", term, got)
		}
		setSync(0, nodes[2]) // no write shows this
		if to, err := leader.MoveLeadership(t.Context(), "n2"); err != nil || to != "n2" {
			t.Errorf("after its recovery: %s, %v", to, err)
		}
	})
}

func TestDrainedLeaderWaitsForSlowDisk(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.slowAmongDrained()
		defer setSync(0, nodes...)
		term := nodes[0].Term()
		if err := nodes[0].SetDrained(t.Context(), "n0", true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if got := net.leader().Term(); got != term {
			t.Errorf("the term went from %d to %d", term, got)
		}
		setSync(0, nodes[2])
		net.await("the one that may lead", func() bool { return net.leader() == nodes[2] })
	})
}

func TestHandOverPrefersDrainedToTooSlow(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.slowAmongDrained()
		defer setSync(0, nodes...)
		nodes[0].HandOver()
		if nodes[1].handedOver.Load() == 0 && nodes[1].raft.State() != raft.Leader {
			t.Errorf("n1 has not taken over: %s", net.roles())
		}
	})
}

// voteless is a transport on which the requests of n2 for votes and pre-votes fail while lose is set.
type voteless struct {
	*raft.InmemTransport
	lose *atomic.Bool
}

func (v voteless) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if v.lose.Load() && string(args.ID) == "n2" {
		return errors.New("lost")
	}
	return v.InmemTransport.RequestVote(id, target, args, resp)
}

func (v voteless) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if v.lose.Load() && string(args.ID) == "n2" {
		return errors.New("lost")
	}
	return v.InmemTransport.RequestPreVote(id, target, args, resp)
}

func (voteless) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// votelessCluster starts three nodes, and drops the vote requests of n2 until lose is cleared.
func (net *network) votelessCluster() (nodes []*testNode, lose *atomic.Bool) {
	net.t.Helper()
	lose = new(atomic.Bool)
	net.wrap = func(l raft.LoopbackTransport) raft.Transport { return voteless{l.(*raft.InmemTransport), lose} }
	nodes = net.cluster(3)
	lose.Store(true)
	return nodes, lose
}

// A transfer fails if another member wins the election.
func TestLostTransferFails(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes, _ := net.votelessCluster()
		time.AfterFunc(100*time.Millisecond, func() { // n1 campaigns before the transfer times out
			request := &raft.TimeoutNowRequest{RPCHeader: nodes[0].raft.Header()}
			_ = nodes[0].trans.TimeoutNow("n1", nodes[1].trans.LocalAddr(), request, new(raft.TimeoutNowResponse))
		})
		leader, err := nodes[0].MoveLeadership(t.Context(), "n2")
		if err == nil || !strings.Contains(err.Error(), "n2 did not win the election, and n1 leads") {
			t.Errorf("got %q, %v; want an error that names the winner", leader, err)
		}
	})
}

// lateTransfers is a transport on which a member starts its election some time after it was asked to.
type lateTransfers struct {
	slowLink
	delay time.Duration
}

func (l lateTransfers) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	time.AfterFunc(l.delay, func() { _ = l.slowLink.TimeoutNow(id, target, args, new(raft.TimeoutNowResponse)) })
	return nil
}

// A transfer that may succeed after Raft has given up on it is not reported as having no effect.
func TestLateTransfer(t *testing.T) {
	for delay, want := range map[time.Duration]error{1500 * time.Millisecond: nil, 5 * time.Second: ErrUnknownOutcome} {
		bubble(t, func(t *testing.T, net *network) {
			net.wrap = func(l raft.LoopbackTransport) raft.Transport { return lateTransfers{slowLink{l}, delay} }
			nodes := net.cluster(3)
			time.Sleep(time.Second)
			if _, err := nodes[0].MoveLeadership(t.Context(), "n2"); !errors.Is(err, want) {
				t.Errorf("an election after %v: got %v, want %v", delay, err, want)
			}
			net.stop()
			time.Sleep(time.Minute) // for the late requests
		})
	}
}

// Drained leaders back off from a member that loses its elections for a reason they cannot see.
func TestLostTransfersBackOff(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes, lose := net.votelessCluster()
		for _, id := range []string{"n1", "n0"} {
			if err := net.leader().SetDrained(t.Context(), id, true); err != nil {
				t.Fatal(err)
			}
		}
		led := make(map[uint64]bool)
		for range 1800 {
			time.Sleep(100 * time.Millisecond)
			led[nodes[0].established.Load()], led[nodes[1].established.Load()] = true, true
		}
		// Each of the two tries at most four times in three minutes.
		if elections := len(led) - 2; elections > 8 || elections < 2 {
			t.Errorf("got %d elections, want 2 to 8", elections)
		}
		lose.Store(false)
		for began := time.Now(); nodes[2].established.Load() == 0; time.Sleep(time.Second) {
			if time.Since(began) > peers.MaxElectionBackoff {
				t.Fatal("n2 was not asked again")
			}
		}
	})
}

// distantLink delays requests by a round trip, and fails those for which cut reports true.
type distantLink struct {
	*raft.InmemTransport
	roundTrip time.Duration
	cut       func(from, to raft.ServerAddress) bool
}

func (l distantLink) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if time.Sleep(l.roundTrip); l.cut(l.LocalAddr(), target) {
		return errors.New("not connected yet")
	}
	return l.InmemTransport.AppendEntries(id, target, args, resp)
}

func (l distantLink) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	time.Sleep(l.roundTrip)
	return l.InmemTransport.RequestVote(id, target, args, resp)
}

func (distantLink) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func TestClosingLeaderStaysWhileSuccessorConnects(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		const roundTrip = 240 * time.Millisecond
		var connecting atomic.Bool
		var old *testNode
		net.wrap = func(l raft.LoopbackTransport) raft.Transport {
			return distantLink{l.(*raft.InmemTransport), roundTrip, func(from, to raft.ServerAddress) bool {
				return connecting.Load() && from != old.trans.LocalAddr() && to != old.trans.LocalAddr()
			}}
		}
		net.cluster(3)
		time.Sleep(5 * time.Second)
		old = net.leader()
		term := old.Term()
		connecting.Store(true)
		old.HandOver()
		time.AfterFunc(5*roundTrip/2, func() { connecting.Store(false) })
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if got := net.leader().Term() - term; got != 1 {
			t.Errorf("got %d elections, want 1", got)
		}
	})
}
