//go:build linux && long

package operator

// This file has the procedures that concern nodes and their directories.

import (
	"math"
	"strings"
)

func restartOne(c *cluster) {
	n, _ := c.split()
	pick(c.rand, c.stop, c.kill)(n)
}

func restartAll(c *cluster) { pick(c.rand, c.stop, c.kill)(c.nodes...) }

func wipeOne(c *cluster) {
	n, _ := c.split()
	c.wipe(n)
}

// joinOther gives a member the other cluster's -join. The operator then corrects the flag.
func joinOther(c *cluster) {
	n, _ := c.split()
	c.stop(n)
	c.launch(n, c.other())
	if words := c.lastWords(n); !strings.Contains(words, "-join") {
		c.fail("%s exited without naming -join: %s", n.id, words)
	}
}

// recover makes a stopped node the only member, and returns the keys of the writes that it lacks.
// The clients must be paused.
func (c *cluster) recover(n *node) (lacks []string) {
	line := advice("recover", c.succeed("keyval recover -dry-run %s", n.data).output)
	r := c.succeed("%s", line)
	return c.discard(c.revision(`(?m)^state .* at revision (\d+)`, r)+1, math.MaxUint64)
}

func recoverSurvivor(c *cluster) {
	n, rest := c.split()
	c.wipe(rest...)
	c.pause()
	pick(c.rand, c.stop, c.kill)(n)
	c.recover(n) // the test has destroyed the last copies of what it lacks
}

func recoverNeedlessly(c *cluster) {
	n, _ := c.split()
	c.refuse("in use|running", "keyval recover %s", n.data)
	c.stop(n)
	c.refuse("is not lost", "keyval recover %s", n.data)
}
