package etcdapi

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

// askedNode counts how often it is asked for the leader.
type askedNode struct {
	Node
	asked atomic.Int64
	lost  atomic.Bool
}

func (n *askedNode) Leader() (node.Peer, bool) {
	n.asked.Add(1)
	return node.Peer{}, !n.lost.Load()
}

func TestCallsShareOneLeaderCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n askedNode
		c := leaderCheck{node: &n}
		for range 2 { // the timer stops with the last call, and starts again
			var ended atomic.Int64
			n.asked.Store(0)
			for i := range 100 {
				if stop := c.afterLost(func() { ended.Add(1) }); i%2 == 0 {
					stop()
				}
			}
			time.Sleep(leaderCheckInterval / 2)
			for i, lost := range []bool{true, true, false, true, true, true} {
				if ended.Load() > 0 {
					t.Fatalf("calls have ended after %d checks", i)
				}
				n.lost.Store(lost)
				time.Sleep(leaderCheckInterval)
			}
			if time.Sleep(time.Minute + leaderCheckInterval/2); ended.Load() != 50 || n.asked.Load() != 6 {
				t.Errorf("%d calls have ended after %d checks, want 50 and 6", ended.Load(), n.asked.Load())
			}
		}
	})
}

// A new call proves that there was a leader between two checks.
func TestNewCallRestartsLeaderCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var n askedNode
		n.lost.Store(true)
		c, ended := leaderCheck{node: &n}, make(chan struct{})
		c.afterLost(func() {})
		time.Sleep(maxLeaderMisses*leaderCheckInterval - time.Millisecond)
		n.asked.Store(0)
		c.afterLost(func() { close(ended) })
		if <-ended; n.asked.Load() != maxLeaderMisses {
			t.Errorf("the call has ended after %d checks, want %d", n.asked.Load(), maxLeaderMisses)
		}
	})
}
