//go:build long

package program_test

import (
	"fmt"
	"testing"
)

// A node is killed before each write of its first start, one write at a time. A restart with the same
// command line completes the setup.
func TestFirstStartSurvivesKillAtEachWrite(t *testing.T) {
	t.Parallel()
	for name, try := range map[string]func(t *testing.T, write int) (killed bool){
		"founder": func(t *testing.T, write int) bool {
			return killedAndRestarted(newCluster(t, "", fast...), write)
		},
		"expected founder": func(t *testing.T, write int) bool {
			c := newCluster(t, "", append([]string{"-bootstrap-expect=2"}, fast...)...)
			founder, other := c.node(), c.node()
			founder.flags, other.flags = []string{"-join", other.HTTP}, []string{"-join", founder.HTTP}
			c.begin(other)
			killed := founder.killAndRestart(write)
			c.oneCluster()
			return killed
		},
		"joiner": func(t *testing.T, write int) bool {
			c := newCluster(t, "", fast...)
			return killedAndRestarted(c, write, "-join", c.found().HTTP)
		},
		"secured founder": func(t *testing.T, write int) bool {
			o := newOwnCluster(t, fast...)
			n := o.node("-secure")
			killed := n.killAndRestart(write)
			o.login(n)
			o.members(n)
			return killed
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			write := 0
			for killed := true; killed; {
				write++
				killed = false
				t.Run(fmt.Sprint(write), func(t *testing.T) { killed = try(t, write) })
			}
			if write < 3 {
				t.Errorf("the node was killed %d times, want at least before its term and its first entry", write-1)
			}
		})
	}
}

// killedAndRestarted adds a node to c using killAndRestart, and waits until it is a member.
func killedAndRestarted(c *cluster, write int, flags ...string) (killed bool) {
	c.t.Helper()
	killed = c.node(flags...).killAndRestart(write)
	c.members(c.nodes...)
	return killed
}

// killAndRestart starts n so that it exits before the given write to its log store, and then restarts
// it. It reports false if n began to serve before that write.
func (n *node) killAndRestart(write int) (killed bool) {
	t := n.c.t
	t.Helper()
	n.program = faultyStores(t)
	err := n.tryStart(fmt.Sprint("-log-store=dying:", write))
	if killed = err != nil; killed && n.Code(t) != 137 {
		t.Fatalf("%s did not end at write %d: %v", n.ID, write, err)
	}
	kill9(n)
	n.start("-log-store=dying:0")
	return killed
}
