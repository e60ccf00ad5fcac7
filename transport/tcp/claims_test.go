package tcp

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

type claimLog chan string

func (c claimLog) Claimed(cluster, peer string) { c <- peer + " of " + cluster }

// Only a node of another cluster that asks for this node claims it.
func TestClaims(t *testing.T) {
	claims := make(claimLog, 10)
	n := open(t, rafttransport.Config{ID: "a", ClusterID: "new", Claims: claims})
	for _, call := range []struct{ from, cluster, want string }{
		{"stray", "old", "z"}, {"a", "old", "a"}, {"member", "new", "z"}, {"b", "old", "a"},
	} {
		caller := open(t, rafttransport.Config{ID: call.from, ClusterID: call.cluster})
		if err := caller.RequestVote(raft.ServerID(call.want), n.LocalAddr(), new(raft.RequestVoteRequest), new(raft.RequestVoteResponse)); err == nil {
			t.Fatalf("the call %v was accepted", call)
		}
	}
	got := <-claims
	if err := n.Close(); err != nil { // waits for all handshakes
		t.Fatal(err)
	}
	if want := "b of old"; got != want || len(claims) > 0 {
		t.Errorf("got a claim by %s and %d more, want only one by %s", got, len(claims), want)
	}
}

type contactLog chan string

func (contactLog) Claimed(string, string) {}

func (c contactLog) ClaimedFrom(_, _, want, raftAddr, httpAddr string) {
	c <- want + " from " + raftAddr + ", " + httpAddr
}

func TestClaimHasCallersAddresses(t *testing.T) {
	contacts := make(contactLog, 100)
	n := open(t, rafttransport.Config{ID: "a", ClusterID: "new", Claims: contacts})
	caller := open(t, rafttransport.Config{ID: "b", ClusterID: "old", HTTPAddr: "b:11000"})
	if err := caller.RequestVote("a", n.LocalAddr(), new(raft.RequestVoteRequest), new(raft.RequestVoteResponse)); err == nil {
		t.Fatal("the call was accepted")
	}
	if got, want := <-contacts, "a from "+string(caller.LocalAddr())+", b:11000"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
