//go:build long

package process_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// Nodes on a third-party transport, whose addresses are not HOST:PORT, form a normal cluster:
// they join, forward, and survive kill -9 of the leader, which leaves its socket behind.
func TestClusterOnCustomTransport(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the example is for Unix sockets")
	}
	t.Parallel()
	// A socket's path has about a hundred bytes, fewer than that of t.TempDir().
	sockets, err := os.MkdirTemp("", "raft")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(sockets) }) // it is the system's temporary directory
	c := newCluster(t, "", append([]string{"-transport=unix"}, fast...)...)
	c.program = buildExample(t, "custom-transport")
	for i := range 3 {
		n := c.node()
		n.raddr = filepath.Join(sockets, n.id+" of 3")
		if i == 0 {
			n.start()
		} else {
			n.start("-join", c.nodes[0].haddr)
		}
	}
	c.members(c.nodes...)
	w := startWriting("key", c.nodes...)
	w.awaitMore(t, 20)
	lost := c.leader()
	kill9(lost)
	w.awaitMore(t, 20)
	lost.start()
	lost.awaitReady()
	c.awaitKeys(w.stop(), c.nodes...)
	c.awaitSameState()
}
