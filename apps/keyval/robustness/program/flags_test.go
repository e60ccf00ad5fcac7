//go:build long

package program_test

import (
	"encoding/json"
	"slices"
	"testing"
)

// Nodes that listen on all interfaces advertise the configured addresses, and use them for forwarding
// and replication.
func TestWildcardAddresses(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	for i := range 3 {
		n := c.node()
		var everyHTTP, everyRaft string
		n.HTTP, everyHTTP = freeEverywhere(t)
		n.Raft, everyRaft = freeEverywhere(t)
		n.flags = []string{"-haddr=" + everyHTTP, "-haddr-adv=" + n.HTTP, "-raddr=" + everyRaft, "-raddr-adv=" + n.Raft}
		if i == 0 {
			n.start()
		} else {
			n.start("-join", c.nodes[0].HTTP)
		}
	}
	c.members(c.nodes...)
	for _, n := range c.nodes {
		n.put("via-"+n.ID, "written")
		c.awaitKey("via-"+n.ID, "written", c.nodes...)
	}
	moves := c.follower()
	kill9(moves)
	moves.start()
	c.members(c.nodes...)
}

// Without -id, a node is named after its advertised address.
func TestDefaultID(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := newCluster(t, store, fast...)
		for range 2 {
			n := c.node()
			n.unnamed, n.ID = true, n.Raft
		}
		c.nodes[0].start()
		c.nodes[1].start("-join", c.nodes[0].HTTP)
		c.members(c.nodes...)
		for _, n := range c.nodes {
			if got := n.mustStatus().Node.ID; got != n.Raft {
				t.Errorf("the node at %s is called %s", n.Raft, got)
			}
		}

		// The ID stays the same when the address changes, and can be used in a URL's path.
		moves := c.nodes[1]
		kill9(moves)
		moves.Raft = freeAddr(t)
		moves.start()
		c.members(c.nodes...)
		c.nodes[0].remove(moves, "?force=true")
		moves.expectRemoved(t)
		c.members(c.nodes[0])
	})
}

func TestNodesWithoutALogCache(t *testing.T) {
	onStore(t, func(t *testing.T, store string) {
		c := startCluster(t, store, 3, "-log-cache=0")
		w := startWriting("key", c.nodes...)
		w.awaitMore(t, 50)
		away := c.follower()
		kill9(away)
		w.awaitMore(t, 50)
		acked := w.stop()
		away.start() // the missed entries are read from the store
		c.awaitKeys(acked, c.nodes...)
		c.awaitSameState()
	})
}

// Every log line is one JSON object, including those from Raft and net/http.
func TestJSONLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "", "-log-format=json", "-log-level=debug")
	n := c.found()
	c.join(n)
	c.members(c.nodes...)
	n.put("user1", "batman")
	for _, n := range slices.Backward(c.nodes) {
		if code := n.term(); code != 0 {
			t.Errorf("%s ended with %d", n.ID, code)
		}
		seen := make(map[string]bool)
		for _, line := range n.Stderr.Lines() {
			var event struct{ Time, Level, Msg, From string }
			if err := json.Unmarshal([]byte(line), &event); err != nil || event.Time == "" || event.Level == "" || event.Msg == "" {
				t.Errorf("%s: %v in the line %s", n.ID, err, line)
			}
			seen[event.Msg], seen["from "+event.From] = true, true
		}
		if !seen["using the data directory"] || !seen["stopping"] || !seen["from raft"] {
			t.Errorf("%s did not log what was expected: %v", n.ID, seen)
		}
	}
}
