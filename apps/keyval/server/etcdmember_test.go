package server

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/node"
)

// Another cluster's claim stops only a cluster that is new and has a single member.
func TestClaimStopsOnlyANewCluster(t *testing.T) {
	for name, tt := range map[string]struct {
		age          time.Duration
		grown, stops bool
	}{
		"new":   {age: trialPeriod - time.Minute, stops: true},
		"old":   {age: trialPeriod + time.Minute},
		"grown": {age: time.Minute, grown: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := foundAlone(t)
				ctx, stop := context.WithCancelCause(t.Context())
				defer stop(nil)
				s := &server{node: n, claims: claims{first: make(chan claim, 1)}, stop: stop, log: slog.New(slog.DiscardHandler)}
				go s.watchClaims(ctx)
				time.Sleep(tt.age)
				if tt.grown {
					if _, err := n.Join(ctx, node.JoinRequest{Peer: node.Peer{ID: "c", RaftAddr: "c"}, Announce: true}); err != nil {
						t.Fatal(err)
					}
				}
				s.claims.Claimed("old", "b")
				synctest.Wait()
				if err := context.Cause(ctx); (err != nil) != tt.stops {
					t.Errorf("got the error %v, want one: %t", err, tt.stops)
				}
			})
		})
	}
}

func foundAlone(t *testing.T) *node.Node {
	t.Helper()
	_, trans := raft.NewInmemTransport("a")
	n, err := node.Open(node.Config{
		ID: "a", RaftAddr: "a", ClusterID: "new", Bootstrap: true,
		Store: raft.NewInmemStore(), Snapshots: new(node.MemorySnapshots), Transport: trans,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() }) // it is in memory
	return n
}
