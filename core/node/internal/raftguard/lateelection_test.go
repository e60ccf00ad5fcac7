package raftguard

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The leader is partitioned, and the others elect a new one in half the usual time.
func TestLateElection(t *testing.T) {
	fault(t, func(l *lab) bool {
		var nodes []*node
		for _, id := range []string{"a", "b", "c"} {
			nodes = append(nodes, l.start(id, setup{}, "a", "b", "c"))
		}
		var without []time.Duration
		for range 101 {
			old := l.leader(nodes...)
			time.Sleep(2 * time.Second)
			l.isolate(old.id)
			began := time.Now()
			l.leader(slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n == old })...)
			without = append(without, time.Since(began))
			l.heal(old.id)
			for old.State() == raft.Leader {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Second)
		}
		slices.Sort(without)
		median := without[len(without)/2]
		l.Log("the median is", median)
		return median > 1200*time.Millisecond
	})
}
