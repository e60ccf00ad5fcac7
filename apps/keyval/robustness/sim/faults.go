package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport/memtransport"
)

// fault is a kind of failure to inject. Its begin function returns a description, which is
// empty if the fault could not be injected, and a function that ends the fault, which is
// nil if it ends by itself.
type fault struct {
	name   string
	weight int // relative frequency
	begin  func(c *cluster) (what string, end func())
}

var faults = []fault{
	{"kill", 4, (*cluster).killOne},
	{"power loss", 4, (*cluster).cutPower},
	{"blackout", 1, (*cluster).cutAllPower},
	{"partition", 4, (*cluster).separate},
	{"one-way partition", 3, (*cluster).cutOneWay},
	{"isolation", 3, (*cluster).isolate},
	{"deposed leader", 3, (*cluster).depose},
	{"reset", 1, (*cluster).resetAll},
	{"reset leader", 3, (*cluster).resetLeader},
	{"half-open connections", 1, (*cluster).leaveHalfOpen},
	{"returning leader", 1, (*cluster).returnLeader},
	{"changed timeout", 1, (*cluster).changeTimeout},
	{"missed leader", 1, (*cluster).missLeader},
	{"flapping link", 1, (*cluster).flap},
	{"bad network", 3, (*cluster).degradeNetwork},
	{"distance", 1, (*cluster).distance},
	{"thin link", 1, (*cluster).limitBandwidth},
	{"repeated snapshot", 1, (*cluster).repeatSnapshots},
	{"lost answers", 1, (*cluster).loseAnswers},
	{"late forwards", 1, (*cluster).delayForwards},
	{"hidden forwards", 1, (*cluster).hideForwards},
	{"interrupted leader", 1, (*cluster).interruptLeader},
	{"pause", 3, (*cluster).pause},
	{"busy processor", 2, (*cluster).takeProcessors},
	{"slow apply", 1, (*cluster).applySlowly},
	{"slow disk", 2, (*cluster).slowDisk},
	{"slow first write", 3, (*cluster).slowFirstWrite},
	{"stalled disk", 1, (*cluster).stallDisk},
	{"paused disk", 1, (*cluster).pauseDisk},
	{"failing disk", 1, (*cluster).failDisk},
	{"failing leader", 1, (*cluster).failLeader},
	{"overtaken leader", 1, (*cluster).overtakeLeader},
	{"transfer", 3, (*cluster).transfer},
	{"replacement", 1, (*cluster).replaceOne},
	{"damage", 1, (*cluster).damageOne},
	{"mislabelled snapshot", 1, (*cluster).mislabelOne},
	{"drain", 2, (*cluster).drainOne},
	{"demotion", 1, (*cluster).demoteOne},
	{"purge", 2, (*cluster).purge},
	{"move", 2, (*cluster).move},
	{"failing lookups", 1, (*cluster).failLookups},
	{"copies", 1, (*cluster).copyMachines},
	{"forked copies", 1, (*cluster).fork},
}

func (c *cluster) drawFault() fault {
	total := 0
	var chosen []fault
	for _, f := range faults {
		if c.config.Faults == nil || slices.Contains(c.config.Faults, f.name) {
			chosen = append(chosen, f)
			total += f.weight
		}
	}
	at := c.draw(total)
	for _, f := range chosen {
		if at -= f.weight; at < 0 {
			return f
		}
	}
	panic("no fault was drawn")
}

// injectFaults injects random, overlapping faults, with occasional quiet periods in which
// the cluster can make progress. It returns the number of faults of each kind.
func (c *cluster) injectFaults(length time.Duration) map[string]int {
	count := make(map[string]int)
	over := time.Now().Add(length)
	nextQuiet := time.Now().Add(c.between(20*time.Second, time.Minute))
	for time.Now().Before(over) {
		if time.Now().After(nextQuiet) {
			c.heal()
			c.trace("calm")
			time.Sleep(c.between(5*time.Second, 15*time.Second))
			nextQuiet = time.Now().Add(c.between(20*time.Second, time.Minute))
		}
		time.Sleep(c.between(100*time.Millisecond, 8*time.Second))
		f := c.drawFault()
		what, end := f.begin(c)
		if what == "" {
			continue
		}
		count[f.name]++
		c.trace("fault %s: %s", f.name, what)
		if end == nil {
			continue
		}
		c.running.Go(func() {
			c.awaitFaultEnd()
			end()
			c.trace("over is %s: %s", f.name, what)
		})
	}
	time.Sleep(longestFault)
	c.heal()
	return count
}

// longestFault is the time within which every fault ends.
const longestFault = 15 * time.Second

// heal restores the networks, name lookups, and the speed of all disks and processors.
func (c *cluster) heal() {
	c.mu.Lock()
	clear(c.cuts)
	c.mu.Unlock()
	c.net.Heal()
	c.net.SetLink(memtransport.Any, memtransport.Any, memtransport.Link{})
	c.web.heal()
	for _, m := range c.machines {
		m.disk.Load().delay.Store(int64(usualSync))
		m.taken.Store(0)
		m.withoutDNS.Store(false)
		m.applyDelay.Store(0)
		m.inbound.rate.Store(0)
	}
}

// machine returns the machine with that id.
func (c *cluster) machine(id string) *machine {
	return c.machines[slices.IndexFunc(c.machines, func(m *machine) bool { return m.id == id })]
}

func (c *cluster) randomMachine() *machine { return c.machines[c.draw(len(c.machines))] }

func (c *cluster) randomPair() (a, b *machine) {
	i := c.draw(len(c.machines))
	return c.machines[i], c.machines[(i+1+c.draw(len(c.machines)-1))%len(c.machines)]
}

// killOne kills a process. Its writes survive, whether or not they were synced.
func (c *cluster) killOne() (string, func()) {
	m := c.randomMachine()
	if !m.kill(m.current()) {
		return "", nil
	}
	c.restartLater(m)
	return m.id, nil
}

// cutPower cuts the power to a machine, which loses unsynced writes.
func (c *cluster) cutPower() (string, func()) {
	m := c.randomMachine()
	if !m.kill(m.current()) {
		return "", nil
	}
	lost := m.losePower()
	c.restartLater(m)
	return fmt.Sprintf("%s, %d writes are lost", m.id, lost), nil
}

func (c *cluster) cutAllPower() (string, func()) {
	for _, m := range c.machines {
		if m.kill(m.current()) {
			m.losePower()
			c.restartLater(m)
		}
	}
	return "all", nil
}

// slowDisk makes one disk slow, or all of them, or all but one.
func (c *cluster) slowDisk() (string, func()) {
	delay := c.between(5*time.Millisecond, 300*time.Millisecond)
	switch c.draw(3) {
	case 0:
		return setDisks(c.machines, delay)
	case 1:
		quick := c.draw(len(c.machines))
		return setDisks(slices.Delete(slices.Clone(c.machines), quick, quick+1), delay)
	default:
		return setDisks([]*machine{c.randomMachine()}, delay)
	}
}

func (c *cluster) stallDisk() (string, func()) {
	return setDisks([]*machine{c.randomMachine()}, 2*stallTimeout)
}

// pauseDisk makes the writes of the leader, or of all nodes, take long enough for a leader to give
// way, but not to end a process.
func (c *cluster) pauseDisk() (string, func()) {
	paused := c.machines
	if p := c.leader(); p != nil && c.draw(3) > 0 {
		paused = []*machine{p.machine}
	}
	return setDisks(paused, c.between(stallTimeout*5/8, stallTimeout*7/8))
}

// failDisk makes the next write to a disk fail, and only that one.
func (c *cluster) failDisk() (string, func()) {
	m := c.randomMachine()
	if m.process() == nil {
		return "", nil
	}
	m.disk.Load().fails.Store(true)
	return m.id, nil
}

// failLeader makes a slow write of the leader fail while it reaches only a bare majority. One member of
// that majority is then cut off, so that the others can elect a leader without the entry.
func (c *cluster) failLeader() (string, func()) {
	p := c.leader()
	if p == nil || len(c.machines) < 3 {
		return "", nil
	}
	others := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m == p.machine })
	reached := others[:len(c.machines)/2]
	c.cutOff(p.machine, true, reached...)
	_, restore := setDisks([]*machine{p.machine}, 20*time.Millisecond)
	p.machine.disk.Load().fails.Store(true)
	tick.Sleep(p.ctx, time.Second) // until the process ends
	restore()
	c.cutOff(p.machine, false)
	c.cutOff(reached[0], true)
	return p.machine.id, func() { c.cutOff(reached[0], false) }
}

// overtakeLeader makes the leader's disk hang, and cuts its power once it has answered writes without
// that disk. Its entries reach enough followers for a majority, or one too few. The largest
// minority of those is then cut off, so that the others elect a leader without the entries if they can.
func (c *cluster) overtakeLeader() (string, func()) {
	p := c.leader()
	if p == nil || len(c.machines) < 3 {
		return "", nil
	}
	others := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m == p.machine })
	minority, reached := others[:len(c.machines)/2], len(c.machines)/2+c.draw(2)
	setLinks := func(l memtransport.Link) {
		for _, m := range others[reached:] {
			c.net.SetLink(memtransport.Any, m.id, l)
		}
	}
	cut := func(severed bool) {
		for _, m := range minority {
			c.cutOff(m, severed)
		}
	}
	setLinks(memtransport.Link{Drop: 1, Only: func(m memtransport.Message) bool {
		request, ok := m.Request.(*raft.AppendEntriesRequest)
		return ok && len(request.Entries) > 0
	}})
	_, restore := setDisks([]*machine{p.machine}, stallTimeout)
	c.elections.stood.await(stallTimeout)
	cut(true)
	time.Sleep(c.soon())
	if p.machine.kill(p) {
		p.machine.losePower()
		c.restartLater(p.machine)
	}
	restore()
	setLinks(memtransport.Link{})
	return fmt.Sprintf("%s, by %d followers", p.machine.id, reached), func() { cut(false) }
}

func setDisks(of []*machine, delay time.Duration) (string, func()) {
	set := func(delay time.Duration) {
		for _, m := range of {
			m.disk.Load().delay.Store(int64(delay))
		}
	}
	set(delay)
	return fmt.Sprintf("%d from %s on take %v", len(of), of[0].id, delay), func() { set(usualSync) }
}

func (c *cluster) transfer() (string, func()) {
	p := c.leader()
	if p == nil {
		return "", nil
	}
	c.running.Go(p.node.HandOver)
	return "from " + p.machine.id, nil
}
