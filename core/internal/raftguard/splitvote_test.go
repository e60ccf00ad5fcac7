package raftguard

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// distantVotes delays requests for votes and pre-votes, and their responses.
type distantVotes struct {
	*raft.InmemTransport
	delay time.Duration
}

func (t distantVotes) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	time.Sleep(t.delay)
	defer time.Sleep(t.delay)
	return t.InmemTransport.RequestVote(id, target, args, resp)
}

func (t distantVotes) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	time.Sleep(t.delay)
	defer time.Sleep(t.delay)
	return t.InmemTransport.RequestPreVote(id, target, args, resp)
}

// With round trips of 240 ms, a failover takes one term.
func TestSplitVote(t *testing.T) {
	for _, ids := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		t.Run(fmt.Sprint(len(ids), " voters"), func(t *testing.T) {
			fault(t, func(l *lab) bool {
				var nodes []*node
				for _, id := range ids {
					nodes = append(nodes, l.start(id, setup{wire: func(t *raft.InmemTransport) raft.Transport {
						return distantVotes{t, 120 * time.Millisecond}
					}}, ids...))
				}
				split := 0
				for range 120 {
					old := l.leader(nodes...)
					time.Sleep(2 * time.Second)
					term := old.CurrentTerm()
					l.isolate(old.id)
					if l.leader(slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == old })...).CurrentTerm() > term+1 {
						split++
					}
					l.heal(old.id)
				}
				l.Log(split, "votes were split")
				return split > 4 // a fifth are, without the fix
			})
		})
	}
}

// A rival that keeps asking for pre-votes, but never for votes, does not prevent an election.
func TestRivalThatCannotWin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lab{T: t, wires: map[string]*raft.InmemTransport{}}
		rival := l.wire("a")
		nodes := []*node{l.start("b", setup{}, "a", "b", "c"), l.start("c", setup{}, "a", "b", "c")}
		request := raft.RequestPreVoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1}
		request.RPCHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")}
		for range 5 {
			for _, n := range nodes {
				_ = rival.RequestPreVote(raft.ServerID(n.id), raft.ServerAddress(n.id), &request, new(raft.RequestPreVoteResponse)) // it may time out
			}
			time.Sleep(time.Second)
		}
		if !slices.ContainsFunc(nodes, func(n *node) bool { return n.State() == raft.Leader }) {
			t.Error("no leader was elected")
		}
	})
}
