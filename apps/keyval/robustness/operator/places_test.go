//go:build linux && long

package operator

// This file has the procedures that concern addresses and copies of machines.

import (
	"errors"
	"os"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
)

// some returns one, several or all of the nodes, in random order.
func (c *cluster) some(atLeast int) []*node {
	nodes := slices.Clone(c.nodes)
	c.rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:atLeast+c.rand.IntN(len(nodes)-atLeast+1)]
}

// giveNewAddresses does not hold them like harness.Addr, because a long round would run out.
func (c *cluster) giveNewAddresses(n *node) {
	addrs, err := fleet.FreeAddrs(2)
	c.must(err)
	n.HTTP, n.Raft = addrs[0], addrs[1]
}

// moveNodes restarts nodes at each other's addresses. One of them may get new ones instead.
func moveNodes(c *cluster) {
	nodes := c.some(2)
	pick(c.rand, c.stop, c.kill)(nodes...)
	first := nodes[0]
	for _, n := range nodes[1:] {
		first.HTTP, first.Raft, n.HTTP, n.Raft = n.HTTP, n.Raft, first.HTTP, first.Raft
	}
	if c.rand.IntN(2) == 0 {
		c.pause() // the clients resume with the new address
		c.giveNewAddresses(first)
	}
	for _, n := range nodes {
		c.record("%s moves to %s and %s", n.ID, n.HTTP, n.Raft)
	}
}

// rehearse starts copies of machines beside their originals, and then reboots one of those.
func rehearse(c *cluster) {
	originals, copies := c.some(1), &cluster{round: c.round}
	defer func() { copies.kill(copies.nodes...) }()
	c.stop(originals...)
	for _, n := range originals {
		data := c.newPath("copy")
		c.record("%s is copied to %s", n.ID, data)
		c.must(os.CopyFS(data, os.DirFS(n.Dir)))
		copied := &node{Node: &fleet.Node{ID: n.ID, Dir: data, HTTPS: n.HTTPS}, store: n.store}
		c.giveNewAddresses(copied)
		copies.nodes = append(copies.nodes, copied)
	}
	c.bringUp(c.nodes...)
	startCopies := func() {
		for _, n := range copies.nodes {
			c.launch(n, copies)
		}
		for _, n := range copies.nodes {
			c.await("the copy of "+n.ID+" to halt", func() error {
				if n.exited() {
					c.fail("the copy of %s has exited: %s", n.ID, c.lastWords(n))
				}
				if !strings.Contains(n.output(), "this node is a copy of member "+n.ID) {
					return errors.New("it has not said so")
				}
				return nil
			})
		}
	}
	startCopies()
	c.kill(originals[0])
	copies.kill(copies.nodes...)
	startCopies()
	c.awaitWrites()
}
