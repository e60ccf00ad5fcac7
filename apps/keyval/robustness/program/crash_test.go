package program_test

import (
	"fmt"
	"maps"
	"testing"
)

// This simulates a power failure: all nodes die simultaneously during writes.
func TestAcknowledgedWritesSurviveKillingAllNodes(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, fast...)
		acked := make(map[string]string)
		for round := range 2 { // the second kill hits logs that were already recovered once
			w := startWriting(fmt.Sprint("round", round), c.nodes...)
			w.awaitMore(t, 100)
			kill9(c.nodes...)
			maps.Copy(acked, w.stop())

			c.startAll(c.nodes...)
			c.leader()
			c.awaitKeys(acked, c.nodes...)
		}
		c.awaitSameState()
		c.follower().put("after", "all")
		c.awaitKey("after", "all", c.nodes...)
	})
}
