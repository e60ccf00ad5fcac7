package sim

import (
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// Raft stops reading a pipeline at the first failure, but may still send. If that blocked, the member
// would never catch up; here, the bubble would deadlock.
func TestThinPipelineDoesNotWaitForReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memtransport.Network
		open := func(id string) rafttransport.Transport {
			end, err := network.Open(rafttransport.Config{ID: id, Bind: id})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = end.Close() })
			return end
		}
		leader, follower := open("a"), open("b")
		inner, err := leader.AppendEntriesPipeline("b", follower.LocalAddr())
		if err != nil {
			t.Fatal(err)
		}
		p := newThinPipeline(inner, func(int) {}, func() int { return 2 })
		t.Cleanup(func() { _ = p.Close() })
		for range 8 {
			go func() {
				rpc := <-follower.Consumer()
				rpc.Respond(new(raft.AppendEntriesResponse), nil)
			}()
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1}, new(raft.AppendEntriesResponse)); err != nil {
				t.Fatal(err)
			}
		}
		for range 8 {
			if err := (<-p.Consumer()).Error(); err != nil {
				t.Error(err)
			}
		}
	})
}
