package node

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// restartAt restarts each node i at the addresses that node to[i] had at first, or stops it if that is
// negative. It returns those that run.
func (net *network) restartAt(nodes []*testNode, to []int) (running []*testNode) {
	addr := func(kind string, i int) string { return fmt.Sprintf("%s-n%d", kind, to[i]) }
	for i, n := range nodes {
		if n.up && n.cfg.RaftAddr != addr("raft", i) {
			net.kill(n)
		}
	}
	for i, n := range nodes {
		if cfg := n.cfg; !n.up && to[i] >= 0 {
			cfg.RaftAddr, cfg.HTTPAddr = addr("raft", i), addr("http", i)
			nodes[i] = net.start(cfg)
		}
		if nodes[i].up {
			running = append(running, nodes[i])
		}
	}
	return running
}

// The network of these tests delivers a request to any node at its address.
func TestMembersSwapAddresses(t *testing.T) {
	for name, steps := range map[string][][]int{
		"all, and back":         {{1, 2, 0}, {0, 1, 2}},
		"followers":             {{0, 2, 1}},
		"leader and follower":   {{1, 0, 2}},
		"one is down":           {{2, 0, -1}, {2, 0, 1}},
		"to an earlier address": {{7, 8, 9}, {7, 1, 9}, {0, 8, 2}},
		"five":                  {{1, 0, 3, 4, 2}, {1, 0, 4, 2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, net *network) {
				nodes := net.upToDate(len(steps[0]))
				for _, to := range steps {
					running := net.restartAt(nodes, to)
					net.settle(running...)
					net.put(net.leader(), "k", fmt.Sprint(to))
					for _, n := range running {
						net.awaitKey(n, "k", fmt.Sprint(to))
						if stored, err := StoredMembers(n.cfg.Store, n.cfg.Snapshots); err != nil || slices.ContainsFunc(stored, isMarked) {
							t.Errorf("the stored members are %v, %v", stored, err)
						}
					}
				}
				net.await("plain addresses", func() bool {
					return !slices.ContainsFunc(net.leader().raft.GetConfiguration().Configuration().Servers, isMarked)
				})
			})
		})
	}
}

func TestMemberCannotTakeAddressInUse(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.upToDate(3)
		net.kill(nodes[1])
		r := nodes[1].cfg.Record()
		for _, r.RaftAddr = range []string{"raft-n0", "raft-n2"} {
			var refused *Refusal
			if _, err := nodes[0].Join(t.Context(), r); !errors.As(err, &refused) || refused.Code != RefusedAddressClash {
				t.Errorf("%s: got %v, want %s", r.RaftAddr, err, RefusedAddressClash)
			}
		}
	})
}

// A member was found at a new address, and returns to its recorded one before that is changed.
func TestLocatedMemberReturns(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.upToDate(3)
		net.kill(nodes[1])
		net.await("its new address", func() bool {
			nodes[0].Locate("n1", "raft-elsewhere")
			return nodes[0].addressOf("n1", "raft-n1") == "raft-elsewhere"
		})
		n := net.start(nodes[1].cfg)
		if _, err := announce(t, n, nodes[0]); err != nil {
			t.Fatal(err)
		}
		net.put(nodes[0], "k", "after")
		net.awaitKey(n, "k", "after")
	})
}

// Three of five members are down, and the address of one leads to the only follower.
func TestAnswerOfWrongMemberDoesNotCount(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.upToDate(5)
		for _, n := range nodes[2:] {
			net.kill(n)
		}
		time.Sleep(5 * time.Second)
		nodes[0].trans.Connect("raft-n2", nodes[1].trans)
		nodes[1].trans.Connect("raft-n2", nodes[0].trans)
		term := nodes[0].Term()
		if time.Sleep(30 * time.Second); nodes[0].Term() != term {
			t.Errorf("two of five members went from term %d to %d", term, nodes[0].Term())
		}
		request := &raft.AppendEntriesRequest{RPCHeader: nodes[0].raft.Header(), Term: term}
		if err := nodes[0].memberTransport(nodes[0].trans).AppendEntries("n2", "raft-n2", request, new(raft.AppendEntriesResponse)); err == nil {
			t.Error("n1 has acknowledged a request for n2")
		}
	})
}
