package node

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

type bare struct{ raft.Transport }

// Raft detects pre-vote support from a transport's methods.
func TestMemberTransportKeepsOptionalInterfaces(t *testing.T) {
	n := &Node{}
	_, trans := raft.NewInmemTransport("")
	if _, ok := n.memberTransport(trans).(raft.WithPreVote); !ok {
		t.Error("pre-vote is lost")
	}
	if _, ok := n.memberTransport(bare{trans}).(raft.WithPreVote); ok {
		t.Error("pre-vote is made up")
	}
	if _, ok := n.memberTransport(trans).(raft.WithClose); !ok {
		t.Error("Close is lost")
	}
}

// A reachability probe changes nothing on either node.
func TestReach(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		all := net.cluster(3)
		leader := net.leader()
		term := leader.Term()
		for _, n := range all {
			for _, other := range all {
				if n == other {
					continue
				}
				if err := n.Reach(other.ID()); err != nil {
					t.Errorf("%s does not reach %s: %v", n.ID(), other.ID(), err)
				}
			}
		}
		if now := net.leader(); now != leader || now.Term() != term {
			t.Errorf("%s led in term %d, and now %s leads in %d", leader.ID(), term, now.ID(), now.Term())
		}
		if err := leader.Reach("nobody"); err == nil {
			t.Error("it reaches who is no member")
		}
		lost := all[0]
		if lost == leader {
			lost = all[1]
		}
		net.isolate(lost)
		if leader.Reach(lost.ID()) == nil || lost.Reach(leader.ID()) == nil {
			t.Error("a member is reached that is cut off")
		}
	})
}

// A member that has restarted does not wait for the leader's next attempt to reach it.
func TestRestartedMemberWakesLeader(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		away, leader := net.cluster(3)[2], net.leader()
		net.wrap = func(l raft.LoopbackTransport) raft.Transport { // connects it before it starts
			l.Connect(leader.trans.LocalAddr(), leader.trans)
			leader.trans.Connect(l.LocalAddr(), l)
			return l
		}
		for range 10 {
			net.kill(away)
			time.Sleep(2 * time.Second)
			away = net.start(away.cfg)
			if time.Sleep(time.Millisecond); leader.peerState(away.raftID()).Silence.Failing {
				t.Errorf("%s has started, and the leader has not noticed", away.ID())
			}
			time.Sleep(5 * time.Second)
		}
	})
}

// A returning member gets its entries immediately, however long Raft's backoff has become.
func TestReturningMemberCatchesUpImmediately(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes, leader := net.cluster(3), net.leader()
		away := nodes[(slices.Index(nodes, leader)+1)%3]
		for i := range 5 {
			net.isolate(away)
			value := strconv.Itoa(i)
			net.put(leader, "k", value)
			time.Sleep(time.Minute + time.Duration(i)*2*time.Second)
			net.heal(away)
			time.Sleep(time.Second)
			if got := away.Get([]byte("k")).Value.String(); got != value {
				t.Errorf("a second after its return %s shows %q, want %q", away.ID(), got, value)
			}
		}
	})
}
