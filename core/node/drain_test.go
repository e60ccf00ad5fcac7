package node

import (
	"errors"
	"slices"
	"testing"
	"time"
)

func refusedAs(t *testing.T, what string, err error, code RefusalCode) {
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
		refusedAs(t, "to the drained node", err, RefusedDrained)
		if to, err := leader.MoveLeadership(t.Context(), ""); err != nil || to == first.ID() {
			t.Errorf("to any other: %s, %v", to, err)
		}
		net.await("its record", first.Recorded)

		refusedAs(t, "a stranger", net.leader().SetDrained(t.Context(), "n9", true), RefusedNotMember)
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

// Where nobody else can lead, a drained node does, until another can.
func TestDrainedNodeLeadsForWantOfOthers(t *testing.T) {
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
		refusedAs(t, "to any other", err, RefusedDrained)

		// One that stops hands over all the same.
		time.Sleep(time.Second)
		before := time.Now()
		if err := leader.Close(); err != nil {
			t.Fatal(err)
		}
		leader.up = false
		next := net.leader()
		if took := time.Since(before); took > time.Second {
			t.Errorf("nobody led for %v", took)
		}
		back := net.start(leader.cfg)
		if err := next.SetDrained(t.Context(), back.ID(), false); err != nil {
			t.Fatal(err)
		}
		net.await("the one that may lead", func() bool { return net.leader() == back })
	})
}

// Elections take no longer because a voter leaves it to others to win them. It wins about one in a hundred
// all the same, where the others hinder each other, and then hands over. A voter that is not drained wins
// a third. Elections are random, so the bounds are far from both.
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

// All nodes start anew, the drained one first. No state has what the log knows of it.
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

// Only the drained node has what was written last, so nobody else can be elected over it.
func TestDrainedNodeWithTheNewestLogLeadsForAMoment(t *testing.T) {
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
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("it took %v until the other led", took)
		}
		net.awaitKey(nodes[2], "k", "v")
	})
}

// All that are not drained are dead.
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
			t.Errorf("nobody led for %v", took)
		}
		back := net.start(nodes[4].cfg)
		net.await("the one that may lead", func() bool { return net.leader() == back })
	})
}
