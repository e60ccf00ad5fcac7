package node

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/client/api"
)

func TestMemberCannotTakeAddressInUse(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.upToDate(3)
		net.kill(nodes[1])
		r := nodes[1].cfg.Record()
		for _, r.RaftAddr = range []string{"raft-n0", "raft-n2"} {
			var refused *Refusal
			if _, err := nodes[0].Join(t.Context(), r); !errors.As(err, &refused) || refused.Code != api.RefusedAddressClash {
				t.Errorf("%s: got %v, want %s", r.RaftAddr, err, api.RefusedAddressClash)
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
