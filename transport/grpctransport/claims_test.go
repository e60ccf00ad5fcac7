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
