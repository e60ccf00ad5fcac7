package raftguard

import (
	"errors"
	"fmt"
	"slices"
	"sync"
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

// A competitor that asks for pre-votes, but never for votes, delays an election by at most half a heartbeat
// timeout, however long the election timeout is.
func TestRivalThatCannotWin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, false)
		s := setup{config: func(c *raft.Config) { c.ElectionTimeout = time.Minute }}
		ids := []string{"a", "b", "c", "d", "e"}
		competitor := l.wire("a")
		go func() {
			for {
				select {
				case rpc := <-competitor.Consumer():
					rpc.Respond(nil, errors.New("deaf"))
				case <-t.Context().Done():
					return
				}
			}
		}()
		var nodes []*node
		for _, id := range ids[1:] {
			nodes = append(nodes, l.start(id, s, ids...))
		}
		old := l.leader(nodes...)
		time.Sleep(time.Second)
		nodes = slices.DeleteFunc(nodes, func(n *node) bool { return n == old })
		request := raft.RequestPreVoteRequest{
			Term: old.CurrentTerm() + 1, LastLogIndex: old.LastIndex(), LastLogTerm: old.CurrentTerm(),
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("a"), Addr: []byte("a")},
		}
		l.isolate(old.id)
		began := time.Now()
		time.Sleep(700 * time.Millisecond)
		var asking sync.WaitGroup
		for _, n := range nodes {
			asking.Go(func() {
				var resp raft.RequestPreVoteResponse
				if err := competitor.RequestPreVote(raft.ServerID(n.id), raft.ServerAddress(n.id), &request, &resp); err != nil || !resp.Granted {
					t.Errorf("the pre-vote of %s: got %+v, %v, want it granted", n.id, resp, err)
				}
			})
		}
		asking.Wait()
		if l.leader(nodes...); time.Since(began) > 1600*time.Millisecond {
			t.Errorf("the election took %v", time.Since(began))
		}
	})
}
