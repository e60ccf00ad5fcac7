package sim

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// elections are those of the cluster, as the disks see them: each leader begins with an
// entry of its own.
type elections struct {
	led     *moment // a new leader has written its first entry
	deposed *moment // a leader was cut off from the others
	stood   *moment // a node stands in a new term

	mu   sync.Mutex
	last uint64        // term in which a node stood
	term uint64        // of the newest leader
	slow time.Duration // what the first entry of one takes
}

func newElections() *elections {
	return &elections{led: newMoment(), deposed: newMoment(), stood: newMoment()}
}

// write takes as long as the first entry of a term does, which is about to be written.
func (s *elections) write(term uint64) {
	s.mu.Lock()
	takes, first := s.slow, term > s.term
	s.term = max(s.term, term)
	s.mu.Unlock()
	if first { // else it is a follower's
		time.Sleep(takes)
		s.led.come()
	}
}

// save is told of each term that a node is about to save. The first to do so stands.
func (s *elections) save(term uint64) {
	s.mu.Lock()
	stands := term > s.last
	s.last = max(s.last, term)
	s.mu.Unlock()
	if stands {
		s.stood.come()
	}
}

// awaitLeader returns when another node leads, or false when ctx ends.
func (c *cluster) awaitLeader(ctx context.Context) bool {
	select {
	case <-c.elections.led.comes():
		return true
	case <-ctx.Done():
		return false
	}
}

// slowFirstWrite makes the first write of each new leader slow.
func (c *cluster) slowFirstWrite() (string, func()) {
	takes := c.between(10*time.Millisecond, time.Second)
	set := func(takes time.Duration) {
		c.elections.mu.Lock()
		defer c.elections.mu.Unlock()
		c.elections.slow = takes
	}
	set(takes)
	return takes.String(), func() { set(0) }
}

// moment is something that happens again and again, and that others time themselves by:
// faults are worst when nodes are in the middle of reacting to something else.
type moment struct {
	mu   sync.Mutex
	next chan struct{} // closed when it comes
}

func newMoment() *moment { return &moment{next: make(chan struct{})} }

func (m *moment) come() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.next)
	m.next = make(chan struct{})
}

// comes returns what is closed when the moment comes.
func (m *moment) comes() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.next
}

// await returns when the moment comes, or after some time.
func (m *moment) await(most time.Duration) {
	select {
	case <-m.comes():
	case <-time.After(most):
	}
}

// soon is a short time, whose order of magnitude is random.
func (c *cluster) soon() time.Duration { return c.between(0, time.Millisecond<<c.draw(10)) }

// outlast waits for as long as a fault lasts: for some time, or until just after
// another leads.
func (c *cluster) outlast() {
	lasts := c.between(200*time.Millisecond, 12*time.Second)
	if c.draw(2) == 0 {
		time.Sleep(lasts)
		return
	}
	c.elections.led.await(lasts)
	time.Sleep(c.soon())
}

// missed is an election that one node does not hear of. It gets the new leader's requests
// in the middle of the next one.
type missed struct {
	mu        sync.Mutex
	but, node string        // the node hears but one other
	entries   time.Duration // how much later than the first heartbeat entries travel
	next      chan struct{} // closed when the next election begins; nil if none is missed
}

// by returns what to wait for, and how much longer with entries, unless to hears from.
func (m *missed) by(from, to string) (next <-chan struct{}, entries time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if to != m.node || from == m.but {
		return nil, 0
	}
	return m.next, m.entries
}

// hold waits for as long as to does not hear from.
func (m *missed) hold(from, to string, request *raft.AppendEntriesRequest) {
	next, entries := m.by(from, to)
	if next == nil {
		return
	}
	<-next
	if request.PrevLogEntry > 0 || len(request.Entries) > 0 {
		time.Sleep(entries)
	}
}

func (m *missed) begin(but, node string, entries time.Duration) (began bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next != nil {
		return false
	}
	m.but, m.node, m.entries, m.next = but, node, entries, make(chan struct{})
	return true
}

func (m *missed) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.next)
	m.next = nil
}

// missLeader has the leader hand over, and one node, whose processor is busy, not hear of
// it. All others are cut off from the new leader, and elect another.
func (c *cluster) missLeader() (string, func()) {
	old := c.leader()
	if old == nil {
		return "", nil
	}
	misses := c.machines[len(c.machines)-1] // of two that are as good, the first becomes leader
	if misses == old.machine {
		misses = c.machines[len(c.machines)-2]
	}
	if !c.missed.begin(old.machine.id, misses.id, c.soon()) {
		return "", nil
	}
	misses.taken.Store(int64(100 * time.Millisecond))
	isolated := make(chan *machine, 1)
	c.running.Go(func() {
		defer c.missed.end()
		next := c.handOver(old)
		if next == nil || next.machine == misses {
			isolated <- nil
			return
		}
		c.cutOff(next.machine, true, misses)
		isolated <- next.machine
		c.elections.stood.await(10 * time.Second)
	})
	return misses.id, func() {
		if m := <-isolated; m != nil {
			c.cutOff(m, false, misses)
		}
		misses.taken.Store(0)
	}
}

// handOver returns who leads after p, or nil.
func (c *cluster) handOver(p *process) *process {
	led := c.elections.led.comes()
	c.running.Go(p.node.HandOver)
	select {
	case <-led:
		return c.leader()
	case <-time.After(3 * time.Second):
		return nil
	}
}
