//go:build linux && long

package operator

// This file has the procedures that concern nodes and their directories.

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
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

// loseLog hides the log of a node that has a snapshot, as a disk that is not mounted does. The log returns,
// either in time or after the node has rejoined.
func loseLog(c *cluster) {
	n, _ := c.split()
	c.await(n.ID+" to take a snapshot", func() error {
		if found, err := filepath.Glob(filepath.Join(n.Dir, "snapshots", "*[0-9]")); len(found) == 0 {
			return cmp.Or(err, errors.New("it has none"))
		}
		return nil
	})
	refuses := func(reason string) (words string) {
		c.start(n)
		if words = c.lastWords(n); !strings.Contains(words, reason) {
			c.fail("%s exited without saying %q: %s", n.ID, reason, words)
		}
		return words
	}
	pick(c.rand, c.stop, c.kill)(n)
	log, hidden := filepath.Join(n.Dir, "log"), c.newPath("log")
	c.record("%s loses its log", n.ID)
	c.must(os.Rename(log, hidden))
	words := refuses("its Raft log is gone")
	if c.rand.IntN(2) == 0 {
		c.must(os.Rename(hidden, log))
		return
	}
	c.rejoin(n, advice("rejoin", words))
	c.bringUp(c.nodes...)
	c.stop(n)
	c.record("the earlier log of %s hides its own", n.ID)
	own := c.newPath("log")
	c.must(errors.Join(os.Rename(log, own), os.Rename(hidden, log)))
	refuses("another incarnation")
	c.must(errors.Join(os.RemoveAll(log), os.Rename(own, log)))
}

// vanish deletes the directories of running nodes, and returns what each then recommends.
func (c *cluster) vanish(nodes ...*node) (reports []string) {
	for _, n := range nodes {
		c.record("%s loses its directory while it runs", n.ID)
		c.await("the deletion of "+n.Dir, func() error { return os.RemoveAll(n.Dir) })
	}
	for _, n := range nodes {
		c.await(n.ID+" to notice", func() error {
			report := find(`(.*has vanished \(/.*)\n`, n.output())
			if n.exited() {
				c.fail("%s exited without its directory: %s", n.ID, c.lastWords(n))
			} else if report == "" {
				return errors.New("it has reported nothing")
			}
			reports = append(reports, report)
			return nil
		})
	}
	return reports
}

func vanishOne(c *cluster) {
	n, _ := c.split()
	c.vanish(n)
	c.awaitWrites()
	c.wipe(n)
}

// vanishAll leaves the last copy in the nodes' memory. The newest of their backups must have every write.
func vanishAll(c *cluster) {
	reports := c.vanish(c.nodes...)
	c.pause()
	newest, revision := "", uint64(0)
	for _, report := range reports {
		if line, path := advice("backup", report), c.newPath("backup"); line != "" {
			r := c.succeed("%s", strings.Replace(line, "FILE", path, 1))
			if at := c.number(`at revision (\d+)`, r); at > revision {
				newest, revision = path, at
			}
		}
	}
	if newest == "" {
		c.fail("no node says how to take a backup: %q", reports)
	}
	f := c.backedUp(newest, c.acknowledged())
	c.lose(f)
	c.rebuild(f)
}

// joinOther gives a member the other cluster's -join. The operator then corrects the flag.
func joinOther(c *cluster) {
	n, _ := c.split()
	c.stop(n)
	c.launch(n, c.other())
	c.await(n.ID+" to exit or serve", func() error {
		if n.exited() {
			return nil
		}
		return c.serving(c.nodes) // a member does not wait for the answers of a busy machine
	})
	if !n.exited() {
		c.stop(n)
	} else if words := c.lastWords(n); !strings.Contains(words, "omit -join") {
		c.fail("%s exited without advising to omit -join: %s", n.ID, words)
	}
}

// rejoin runs a keyval rejoin for a stopped node, and confirms if it asks. It must ask if the node has
// writes that the cluster lacks.
func (c *cluster) rejoin(n *node, line string) {
	line, asked := strings.Replace(line, "DIR", n.Dir, 1), false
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
		c.fail("%s had writes that the cluster lacks, but the operator was not asked: %v", n.ID, r)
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
		r := c.run("keyval members remove %s", n.ID)
		return r, r.code == 0 || strings.Contains(r.output, "no member has") // an attempt had an unknown outcome
	})
}

// rejoinOne sets the data of a healthy member aside. The command may be killed, and is repeated.
func rejoinOne(c *cluster) {
	n, _ := c.split()
	c.refuse("in use", "keyval rejoin %s", n.Dir)
	c.stop(n)
	line := "keyval rejoin " + n.Dir
	switch c.rand.IntN(3) {
	case 0:
		c.interrupt("keyval rejoin -yes %s", n.Dir)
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
		if r := c.runFor(time.Second, "keyval rejoin -yes "+n.Dir); r.code == 0 {
			c.fail("a node rejoined without a leader: %v", r)
		}
	}
}

// recover makes a stopped node the only member, and returns the keys of the writes that it lacks.
// The clients must be paused.
func (c *cluster) recover(n *node) (lacks []string) {
	line := advice("recover", c.succeed("keyval recover -dry-run %s", n.Dir).output)
	r := c.succeed("%s", line)
	return c.discard(c.number(`(?m)^state .* at revision (\d+)`, r)+1, math.MaxUint64)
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
	c.replaceAdmin()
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

// recoverAll recovers every node, as other stores' runbooks have it, and resolves the conflict as the
// nodes say. One of them lacks writes, and none may be lost.
func recoverAll(c *cluster) {
	stale, rest := c.split()
	c.stop(stale)
	c.awaitWrites()
	c.pause()
	c.kill(rest...)
	newest := map[*node][]uint64{}
	for _, n := range c.nodes {
		r := c.succeed("keyval recover %s", n.Dir)
		newest[n] = []uint64{c.number(`(?m)^newest .* term (\d+)`, r), c.number(`(?m)^newest +entry (\d+)`, r)}
	}
	c.start(c.nodes...)
	var running []*node
	c.await("all but one node to exit", func() error {
		if running = slices.DeleteFunc(slices.Clone(c.nodes), (*node).exited); len(running) > 1 {
			return fmt.Errorf("%d run", len(running))
		}
		return nil
	})
	if len(running) == 0 {
		c.fail("all recovered nodes have exited")
	}
	c.await(running[0].ID+" to serve", func() error { return c.serving(running) })
	var line string
	for _, n := range c.nodes {
		if n == running[0] {
			continue
		}
		words := c.lastWords(n)
		if line = advice("rejoin", words); line == "" || !strings.Contains(words, "highest term") {
			c.fail("%s exited without saying how to choose: %s", n.ID, words)
		}
	}
	best := slices.MaxFunc(c.nodes, func(a, b *node) int { return slices.Compare(newest[a], newest[b]) })
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n == best })
	c.stop(others...)
	c.bringUp(best)
	for _, n := range others {
		c.rejoin(n, strings.Replace(line, "ADDR", best.HTTP, 1))
	}
}

func recoverNeedlessly(c *cluster) {
	n, _ := c.split()
	c.refuse("in use|running", "keyval recover %s", n.Dir)
	c.stop(n)
	c.refuse("is not lost", "keyval recover %s", n.Dir)
}
