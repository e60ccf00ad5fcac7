package node

import (
	"errors"
	"testing"
	"time"
)

// An election is too short to count. A node that is cut off soon does, also if it was the leader.
func TestCheckLeader(t *testing.T) {
	bubble(t, func(t *testing.T, net *network) {
		nodes := net.cluster(3)
		cut := net.leader()
		net.isolate(cut)
		for began := time.Now(); time.Since(began) < 2*leaderlessAfter; time.Sleep(10 * time.Millisecond) {
			for _, n := range nodes {
				if err := n.CheckLeader(); err != nil && (n != cut || time.Since(began) < leaderlessAfter) {
					t.Fatalf("%s, after %v: %v", n.ID(), time.Since(began), err)
				}
			}
		}
		if err := cut.CheckLeader(); !errors.Is(err, ErrNoLeader) {
			t.Errorf("got %v, want ErrNoLeader", err)
		}
		net.heal(cut)
		net.await("the node to find the leader", func() bool { return cut.CheckLeader() == nil })
	})
}
