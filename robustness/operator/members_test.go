//go:build linux && long

package operator

// This file has the procedures that concern nodes and their directories.

import (
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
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

// rejoin runs a keyval rejoin for a stopped node, and confirms if it asks. It must ask if the node has
// writes that the cluster lacks.
func (c *cluster) rejoin(n *node, line string) {
	line, asked := strings.Replace(line, "DIR", n.data, 1), false
	r := c.retry("success", func() (result, bool) {
		r := c.run("%s", line)
		if strings.Contains(r.output, "use -yes") {
			r, asked = c.run("%s", strings.Replace(line, " rejoin ", " rejoin -yes ", 1)), true
		}
		return r, r.code == 0
	})
	folder := find(`(?m)^moved .* to (\S+)$`, r.output)
	if folder == "" {
		return // an earlier run has moved the files
	}
	n.setAside[folder] = nil
	if len(c.stranded) == 0 {
		return
	}
	left := lacking(c.read(folder), c.stranded)
	n.setAside[folder] = slices.DeleteFunc(c.stranded, func(key string) bool { return slices.Contains(left, key) })
	c.stranded = left
	if len(n.setAside[folder]) > 0 && !asked {
		c.fail("%s had writes that the cluster lacks, but the operator was not asked: %v", n.id, r)
	}
}

// read returns the state in a folder that was set aside.
func (c *cluster) read(folder string) *fsm.State {
	path := c.newPath("read")
	defer os.Remove(path) //nolint:errcheck // it only takes space
	c.succeed("keyval log backup -file %s %s", path, folder)
	return c.load(path)
}

// removeOne removes a member that works. It exits, or does so at its next start, and says how to return.
func removeOne(c *cluster) {
	n, _ := c.split()
	if c.rand.IntN(2) == 0 {
		c.kill(n)
	}
	c.retry("success", func() (result, bool) {
		r := c.run("keyval members remove %s", n.id)
		return r, r.code == 0 || strings.Contains(r.output, "not a member")
	})
}

// rejoinOne sets the data of a healthy member aside. The command may be killed, and is repeated.
func rejoinOne(c *cluster) {
	n, _ := c.split()
	c.refuse("in use", "keyval rejoin %s", n.data)
	c.stop(n)
	line := "keyval rejoin " + n.data
	switch c.rand.IntN(3) {
	case 0:
		c.interrupt("keyval rejoin -yes %s", n.data)
		if c.rand.IntN(2) == 0 {
			return // its next start finishes the job, if it has begun
		}
	case 1:
		c.rejoin(n, line)
	}
	c.rejoin(n, line)
}

// rejoinAll runs keyval rejoin on two or three nodes at once, as a playbook would.
func rejoinAll(c *cluster) {
	_, rest := c.split()
	nodes := pick(c.rand, c.nodes, rest)
	pick(c.rand, c.stop, c.kill)(nodes...)
	for _, n := range nodes {
		// If a node answers, the command waits for it to find a leader, and the operator gives up.
		if r := c.runFor(time.Second, "keyval rejoin -yes "+n.data); r.code == 0 {
			c.fail("a node rejoined without a leader: %v", r)
		}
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

// recoverStale recovers the wrong node: one that lacks writes, which the others still have. Those come
// back as the command says, or are started first.
func recoverStale(c *cluster) {
	n, rest := c.split()
	c.stop(n)
	c.awaitWrites()
	c.pause()
	c.kill(rest...)
	c.stranded = c.recover(n)
	c.bringUp(n)
	if c.rand.IntN(2) == 0 {
		for _, other := range rest {
			c.rejoin(other, "keyval rejoin DIR")
		}
	}
}

func recoverNeedlessly(c *cluster) {
	n, _ := c.split()
	c.refuse("in use|running", "keyval recover %s", n.data)
	c.stop(n)
	c.refuse("is not lost", "keyval recover %s", n.data)
}
