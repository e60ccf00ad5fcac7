//go:build linux

package process

import (
	"context"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// eachLink calls f for each pair of nodes that can talk.
func (c *Cluster) eachLink(f func(from, to *node)) {
	for _, from := range c.nodes {
		for _, to := range c.nodes {
			if from != to {
				f(from, to)
			}
		}
	}
}

// degrade applies link faults for a while, sometimes intermittently. The caller holds the
// links mutex.
func (inj *injector) degrade(ctx context.Context, name, on string, link func(from, to *node) Link) {
	from := inj.c.now()
	links := make(map[[2]string]Link)
	inj.c.eachLink(func(a, b *node) { links[[2]string{a.ID, b.ID}] = link(a, b) })
	length, times, note := inj.between(500*time.Millisecond, 8*time.Second), 1, ""
	if inj.rand.IntN(3) == 0 {
		times = 2 + inj.rand.IntN(10)
		note = fmt.Sprintf("%d times", times)
	}
	for range times {
		inj.c.setLinks(links)
		tick.Sleep(ctx, length/time.Duration(times))
		inj.c.setLinks(nil)
		if times > 1 {
			tick.Sleep(ctx, inj.between(0, 500*time.Millisecond))
		}
	}
	inj.c.record(name, on, from, note)
}

// setLinks applies the given link faults. All other links become healthy.
func (c *Cluster) setLinks(links map[[2]string]Link) {
	if c.router == nil {
		c.network.Set(links)
		return
	}
	var cut [][2]int
	c.eachLink(func(a, b *node) {
		if links[[2]string{a.ID, b.ID}].Cut {
			cut = append(cut, [2]int{a.number, b.number})
		}
	})
	c.must(c.router.cut(cut...))
}

// partition cuts some nodes off from the others, in both directions or in one.
func (inj *injector) partition(ctx context.Context) {
	if !inj.c.links.TryLock() {
		return
	}
	defer inj.c.links.Unlock()
	apart := make(map[*node]bool)
	var cut []*node
	for _, i := range inj.rand.Perm(len(inj.c.nodes))[:1+inj.rand.IntN(len(inj.c.nodes)-1)] {
		apart[inj.c.nodes[i]] = true
		cut = append(cut, inj.c.nodes[i])
	}
	how := inj.rand.IntN(3) // 0 is both ways
	on := []string{"%s from and to the others", "%s to the others", "others to %s"}[how]
	name := "partition"
	if inj.c.router != nil {
		name = kernelPartition
	}
	inj.degrade(ctx, name, fmt.Sprintf(on, names(cut)), func(from, to *node) Link {
		out, in := apart[from] && !apart[to], !apart[from] && apart[to]
		return Link{Cut: out && how != 2 || in && how != 1}
	})
}

// badLinks makes each direction of each link slow, thin, lossy, cut or healthy.
func (inj *injector) badLinks(ctx context.Context) {
	if !inj.c.links.TryLock() {
		return
	}
	defer inj.c.links.Unlock()
	inj.degrade(ctx, "bad links", "all", func(*node, *node) Link {
		switch inj.rand.IntN(5) {
		case 0:
			return Link{}
		case 1:
			return Link{Cut: true}
		case 2:
			return Link{Delay: inj.between(time.Millisecond, 300*time.Millisecond)}
		case 3:
			return Link{BytesPerSecond: 16 << 10 << inj.rand.IntN(6)}
		default:
			return Link{Delay: inj.between(0, 20*time.Millisecond), Loss: inj.rand.Float64() / 2}
		}
	})
}

// resets repeatedly resets the connections of a node.
func (inj *injector) resets(ctx context.Context) {
	from := inj.c.now()
	a := inj.c.nodes[inj.rand.IntN(len(inj.c.nodes))]
	for range 1 + inj.rand.IntN(10) {
		for _, b := range inj.c.nodes {
			inj.c.network.Reset(a.ID, b.ID)
		}
		if !tick.Sleep(ctx, inj.between(0, 500*time.Millisecond)) {
			break
		}
	}
	inj.c.record("resets", a.ID, from, "")
}
