package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// startBehind starts a new incarnation of id, and gives it the leader's log up to last.
func (net *network) startBehind(id string, leader *testNode, last uint64) *testNode {
	net.t.Helper()
	cfg := net.config(id)
	cfg.Incarnation += 100
	n := net.start(cfg)
	request := &raft.AppendEntriesRequest{RPCHeader: leader.raft.Header(), Term: leader.Term()}
	for i := uint64(1); i <= last; i++ {
		l := new(raft.Log)
		if err := leader.cfg.Store.GetLog(i, l); err != nil {
			net.t.Fatal(err)
		}
		request.Entries = append(request.Entries, l)
	}
	_, wire := raft.NewInmemTransport("")
	wire.Connect(n.trans.LocalAddr(), n.trans)
	var resp raft.AppendEntriesResponse
	if err := wire.AppendEntries(raft.ServerID(id), n.trans.LocalAddr(), request, &resp); err != nil || !resp.Success {
		net.t.Fatalf("the entries were refused: %v", err)
	}
	return n
}

// Nodes that reuse ids have received the start of the log, where they are all the voters, and then
// hear nothing more from the leader.
func TestJoiningNodesElectNoLeader(t *testing.T) {
	for _, ids := range [][]string{{"n0"}, {"n0", "n1"}} {
		for last := uint64(1); last <= 10; last++ {
			t.Run(fmt.Sprint(ids, last), func(t *testing.T) {
				bubble(t, func(t *testing.T, net *network) {
					net.cluster(3)
					leader := net.leader()
					net.stop()
					var nodes []*testNode
					for _, id := range ids {
						nodes = append(nodes, net.startBehind(id, leader, last))
					}
					for _, when := range []string{"while it joins", "after a restart"} {
						time.Sleep(10 * time.Second)
						for i, n := range nodes {
							if n.raft.State() == raft.Leader {
								t.Fatalf("%s leads %s", n.ID(), when)
							}
							net.kill(n)
							nodes[i] = net.start(n.cfg)
						}
					}
				})
			})
		}
	}
}

// The admission is only in the log of a restarted node, and its vote is needed.
func TestJoinedNodeVotesAfterRestart(t *testing.T) {
	bubble(t, func(_ *testing.T, net *network) {
		nodes := net.cluster(3)
		net.stop()
		net.start(nodes[1].cfg)
		net.start(nodes[2].cfg)
		net.put(net.leader(), "k", "v")
	})
}

// A founder that has campaigned in vain while it joined still becomes a voter.
func TestFounderRejoinsAfterSilence(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		net.kill(net.cluster(3)[0])
		leader := net.leader()
		net.put(leader, "k", "v")
		cfg := net.config("n0")
		cfg.Incarnation += 100
		r := cfg.Record()
		r.Announce = true
		if _, err := leader.Join(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		n := net.startBehind("n0", leader, 1)
		net.isolate(n)
		net.await("a campaign", func() bool { return n.Term() > leader.Term() })
		term := n.Term()
		time.Sleep(4 * time.Second)
		if n.Term() != term {
			t.Errorf("its term went from %d to %d, and may outrun the cluster's", term, n.Term())
		}
		net.heal(n)
		net.awaitKey(n, "k", "v")
		net.await("its vote", func() bool { return n.Recorded() && n.mayVote() })
	})
}
