package grpctransport

import (
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
)

type lastClaim struct{ atomic.Value }

func (c *lastClaim) Claimed(cluster, peer string) { c.Store(peer + " of " + cluster) }

func TestReportsClaim(t *testing.T) {
	var claim lastClaim
	n := open(t, rafttransport.Config{ID: "a", ClusterID: "new", Claims: &claim})
	caller := open(t, rafttransport.Config{ID: "b", ClusterID: "old"})
	err := caller.RequestVote("a", n.LocalAddr(), new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
	if got := claim.Load(); err == nil || got != "b of old" {
		t.Errorf("got the error %v and the claim %v, want a refusal and a claim by b of old", err, got)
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
