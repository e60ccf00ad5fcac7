package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// cut cuts or restores the link from a to b.
func (c *cluster) cut(a, b string, severed bool) {
	c.mu.Lock()
	c.cuts[[2]string{a, b}] = severed
	c.mu.Unlock()
	c.web.cut(a, b, severed)
	if severed {
		c.sever(a, b)
		return
	}
	c.net.Reconnect(a, b)
	if back := [2]string{b, a}; c.isCut(back) {
		c.sever(b, a)
	}
}

// sever cuts a link between nodes. Half of the time, the sender gets an error.
func (c *cluster) sever(a, b string) {
	if c.draw(2) == 0 {
		c.net.Refuse(a, b)
	} else {
		c.net.Cut(a, b)
	}
}

func (c *cluster) isCut(p [2]string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cuts[p]
}

func (c *cluster) separate() (string, func()) {
	a, b := c.randomPair()
	set := func(severed bool) { c.cut(a.id, b.id, severed); c.cut(b.id, a.id, severed) }
	set(true)
	return a.id + " and " + b.id, func() { set(false) }
}

func (c *cluster) cutOneWay() (string, func()) {
	a, b := c.randomPair()
	c.cut(a.id, b.id, true)
	return a.id + " to " + b.id, func() { c.cut(a.id, b.id, false) }
}

// isolate cuts a node off from the other nodes and, half of the time, from the clients.
func (c *cluster) isolate() (string, func()) {
	m, all := c.randomMachine(), c.draw(2) == 0
	set := func(severed bool) {
		c.cutOff(m, severed)
		if all {
			c.web.cut(anyHost, m.id, severed)
		}
	}
	set(true)
	return fmt.Sprintf("%s, from clients too: %t", m.id, all), func() { set(false) }
}

// cutOff cuts or restores the links between m and all other nodes not listed in except.
func (c *cluster) cutOff(m *machine, severed bool, except ...*machine) {
	for _, other := range c.machines {
		if other != m && !slices.Contains(except, other) {
			c.cut(m.id, other.id, severed)
			c.cut(other.id, m.id, severed)
		}
	}
}

// depose cuts the leader off from the other nodes, which elect a new one. Clients can
// still reach the old leader, and it may keep answering them.
func (c *cluster) depose() (string, func()) {
	p := c.leader()
	if p == nil {
		return "", nil
	}
	c.cutOff(p.machine, true)
	c.elections.deposed.fire()
	return p.machine.id, func() { c.cutOff(p.machine, false) }
}

// loseAnswers lets a node serve HTTP requests, but blocks its responses.
func (c *cluster) loseAnswers() (string, func()) {
	m := c.randomMachine()
	c.web.cut(m.id, anyHost, true)
	return "of " + m.id, func() { c.web.cut(m.id, anyHost, false) }
}

func (c *cluster) flap() (string, func()) {
	a, b := c.randomPair()
	end := make(chan struct{})
	c.running.Go(func() {
		for severed := true; ; severed = !severed {
			c.cut(a.id, b.id, severed)
			c.cut(b.id, a.id, severed)
			select {
			case <-time.After(c.between(10*time.Millisecond, 700*time.Millisecond)):
			case <-end:
				c.cut(a.id, b.id, false)
				c.cut(b.id, a.id, false)
				return
			}
		}
	})
	return a.id + " and " + b.id, func() { close(end) }
}

// degradeNetwork drops, delays, duplicates and reorders messages between the nodes.
func (c *cluster) degradeNetwork() (string, func()) {
	from := memtransport.Any
	if c.draw(2) == 0 {
		from = c.randomMachine().id
	}
	share := func(limit int) float64 { return float64(c.draw(limit)) / 100 }
	l := memtransport.Link{
		Latency: c.between(0, 30*time.Millisecond), Jitter: c.between(0, 100*time.Millisecond),
		Drop: share(30), Duplicate: share(30), Reorder: share(30), Late: c.between(time.Millisecond, 5*time.Second),
	}
	c.net.SetLink(from, memtransport.Any, l)
	return fmt.Sprintf("from %s: %+v", from, l), func() { c.net.SetLink(from, memtransport.Any, memtransport.Link{}) }
}

// delayLinks gives each link its own delay, except for those to one machine, and describes them.
func (c *cluster) delayLinks(longest time.Duration, except *machine) string {
	var all []string
	for _, from := range c.machines {
		for _, to := range c.machines {
			if from != to && to != except {
				delay := c.between(0, longest)
				c.net.SetLink(from.id, to.id, memtransport.Link{Latency: delay, Jitter: delay / 10})
				all = append(all, fmt.Sprintf("%s to %s %v", from.id, to.id, delay.Round(time.Millisecond)))
			}
		}
	}
	return strings.Join(all, ", ")
}

// distance puts the nodes up to 400 ms of round trip apart.
func (c *cluster) distance() (string, func()) {
	what := c.delayLinks(c.between(5*time.Millisecond, 200*time.Millisecond), nil)
	return what, func() { c.net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{}) }
}

// limitBandwidth makes everything that a node receives queue on a thin link, heartbeats included.
func (c *cluster) limitBandwidth() (string, func()) {
	m, rate := c.randomMachine(), 4<<10<<c.draw(6)
	c.net.SetLink(memtransport.Any, m.id, memtransport.Link{BytesPerSecond: rate})
	return fmt.Sprintf("%d bytes per second to %s", rate, m.id), func() { c.net.SetLink(memtransport.Any, m.id, memtransport.Link{}) }
}

// repeatSnapshots delivers each snapshot a second time, later.
func (c *cluster) repeatSnapshots() (string, func()) {
	c.net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{
		Duplicate: 1, Late: 5 * time.Second,
		Only: func(m memtransport.Message) bool { return m.Kind() == "InstallSnapshot" },
	})
	return "all", func() { c.net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{}) }
}

// pause holds back all traffic to and from a node, as if its process were suspended. The
// traffic arrives when the pause ends.
func (c *cluster) pause() (string, func()) {
	m := c.randomMachine()
	duration := c.between(200*time.Millisecond, 4*time.Second)
	still := memtransport.Link{Latency: duration}
	c.net.SetLink(m.id, memtransport.Any, still)
	c.net.SetLink(memtransport.Any, m.id, still)
	c.web.cut(anyHost, m.id, true)
	c.web.cut(m.id, anyHost, true)
	c.running.Go(func() {
		time.Sleep(duration)
		c.net.SetLink(m.id, memtransport.Any, memtransport.Link{})
		c.net.SetLink(memtransport.Any, m.id, memtransport.Link{})
		c.web.cut(anyHost, m.id, false)
		c.web.cut(m.id, anyHost, false)
	})
	return fmt.Sprintf("%s for %v", m.id, duration), nil
}
