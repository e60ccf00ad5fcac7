//go:build linux

package process

import (
	"context"
	"fmt"
	"time"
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
func (s *injector) degrade(ctx context.Context, name, on string, link func(from, to *node) Link) {
	from := s.c.now()
	links := make(map[[2]string]Link)
	s.c.eachLink(func(a, b *node) { links[[2]string{a.id, b.id}] = link(a, b) })
	length, times, note := s.between(500*time.Millisecond, 8*time.Second), 1, ""
	if s.rand.IntN(3) == 0 {
		times = 2 + s.rand.IntN(10)
		note = fmt.Sprintf("%d times", times)
	}
	for range times {
		s.c.setLinks(links)
		wait(ctx, length/time.Duration(times))
		s.c.setLinks(nil)
		if times > 1 {
			wait(ctx, s.between(0, 500*time.Millisecond))
		}
	}
	s.c.record(name, on, from, note)
}

// setLinks applies the given link faults. All other links become healthy.
func (c *Cluster) setLinks(links map[[2]string]Link) {
	if c.router == nil {
		c.network.Set(links)
		return
	}
	var cut [][2]int
	c.eachLink(func(a, b *node) {
		if links[[2]string{a.id, b.id}].Cut {
			cut = append(cut, [2]int{a.number, b.number})
		}
	})
	c.must(c.router.cut(cut...))
}

// partition cuts some nodes off from the others, in both directions or in one.
func (s *injector) partition(ctx context.Context) {
	if !s.c.links.TryLock() {
		return
	}
	defer s.c.links.Unlock()
	apart := make(map[*node]bool)
	var cut []*node
	for _, i := range s.rand.Perm(len(s.c.nodes))[:1+s.rand.IntN(len(s.c.nodes)-1)] {
		apart[s.c.nodes[i]] = true
		cut = append(cut, s.c.nodes[i])
	}
	how := s.rand.IntN(3) // 0 is both ways
	on := []string{"%s from and to the others", "%s to the others", "others to %s"}[how]
	name := "partition"
	if s.c.router != nil {
		name = kernelPartition
	}
	s.degrade(ctx, name, fmt.Sprintf(on, names(cut)), func(from, to *node) Link {
		out, in := apart[from] && !apart[to], !apart[from] && apart[to]
		return Link{Cut: out && how != 2 || in && how != 1}
	})
}

// badLinks makes each direction of each link slow, lossy, cut or healthy.
func (s *injector) badLinks(ctx context.Context) {
	if !s.c.links.TryLock() {
		return
	}
	defer s.c.links.Unlock()
	s.degrade(ctx, "bad links", "all", func(*node, *node) Link {
		switch s.rand.IntN(4) {
		case 0:
			return Link{}
		case 1:
			return Link{Cut: true}
		case 2:
			return Link{Delay: s.between(time.Millisecond, 300*time.Millisecond)}
		default:
			return Link{Delay: s.between(0, 20*time.Millisecond), Loss: s.rand.Float64() / 2}
		}
	})
}

// resets repeatedly resets the connections of a node.
func (s *injector) resets(ctx context.Context) {
	from := s.c.now()
	a := s.c.nodes[s.rand.IntN(len(s.c.nodes))]
	for range 1 + s.rand.IntN(10) {
		for _, b := range s.c.nodes {
			s.c.network.Reset(a.id, b.id)
		}
		if !wait(ctx, s.between(0, 500*time.Millisecond)) {
			break
		}
	}
	s.c.record("resets", a.id, from, "")
}
