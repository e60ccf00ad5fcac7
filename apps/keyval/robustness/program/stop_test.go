package program_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestTerminatedLeaderHandsOver(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3) // so that nothing else causes an election
		acked := make(map[string]string)
		for round := range 2 {
			w := startWriting(fmt.Sprint("round", round), c.nodes...)
			w.awaitMore(t, 20)
			leader := c.leader()
			if code := leader.term(); code != 0 {
				t.Errorf("the leader ended with %d:\n%s", code, leader.Tail())
			}
			if c.leader() == leader {
				t.Error("the stopped node still leads")
			}
			if !strings.Contains(leader.Stderr.String(), "transferred leadership before stopping") {
				t.Errorf("it stopped before it saw its successor lead:\n%s", leader.Tail())
			}
			w.awaitMore(t, 20)
			leader.start()
			maps.Copy(acked, w.stop())
		}
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
	})
}
