package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// elections tracks the cluster's elections from disk writes: each leader starts its term
// by writing an entry.
type elections struct {
	led     *trigger // a new leader has written its first entry
	deposed *trigger // a leader was cut off from the others
	stood   *trigger // a node became a candidate in a new term

	mu        sync.Mutex
	last      uint64        // the latest term with a candidate
	candidate *machine      // the first in that term
	term      uint64        // the term of the newest leader
	slow      time.Duration // how long a leader's first entry takes to write
}

func newElections() *elections {
	return &elections{led: newTrigger(), deposed: newTrigger(), stood: newTrigger()}
}

// write is called before the first entry of a term is written, and delays the leader's
// write.
func (e *elections) write(term uint64) {
	e.mu.Lock()
	delay, first := e.slow, term > e.term
	e.term = max(e.term, term)
	e.mu.Unlock()
	if first { // otherwise a follower is writing
		time.Sleep(delay)
		e.led.fire()
	}
}

// save is called before a node saves a term. The first node to save it is the candidate.
func (e *elections) save(m *machine, term uint64) {
	e.mu.Lock()
	stands := term > e.last
	if stands {
		e.last, e.candidate = term, m
	}
	e.mu.Unlock()
	if stands {
		e.stood.fire()
	}
}

// awaitCandidate returns the next node that becomes a candidate, or nil if none does within limit.
func (e *elections) awaitCandidate(limit time.Duration) *machine {
	select {
	case <-e.stood.fired():
	case <-time.After(limit):
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.candidate
}

// awaitLeader blocks until a new leader is elected. It returns false if ctx ends first.
func (c *cluster) awaitLeader(ctx context.Context) bool {
	select {
	case <-c.elections.led.fired():
		return true
	case <-ctx.Done():
		return false
	}
}

// slowFirstWrite makes the first write of each new leader slow.
func (c *cluster) slowFirstWrite() (string, func()) {
	delay := c.between(10*time.Millisecond, time.Second)
	set := func(delay time.Duration) {
		c.elections.mu.Lock()
		defer c.elections.mu.Unlock()
		c.elections.slow = delay
	}
	set(delay)
	return delay.String(), func() { set(0) }
}

// trigger is a recurring event that goroutines can wait for. Faults do most harm when
// nodes are in the middle of reacting to something else.
type trigger struct {
	mu   sync.Mutex
	next chan struct{} // closed when the trigger fires
}

func newTrigger() *trigger { return &trigger{next: make(chan struct{})} }

func (t *trigger) fire() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.next)
	t.next = make(chan struct{})
}

// fired returns a channel that is closed when the trigger next fires.
func (t *trigger) fired() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.next
}

// await waits until the trigger fires, for at most limit.
func (t *trigger) await(limit time.Duration) {
	select {
	case <-t.fired():
	case <-time.After(limit):
	}
}

// soon returns a short duration of a random order of magnitude.
func (c *cluster) soon() time.Duration { return c.between(0, time.Millisecond<<c.draw(10)) }

// awaitFaultEnd waits for the duration of a fault: a random time, or until just after the
// next election.
func (c *cluster) awaitFaultEnd() {
	duration := c.between(200*time.Millisecond, 12*time.Second)
	if c.draw(2) == 0 {
		time.Sleep(duration)
		return
	}
	c.elections.led.await(duration)
	time.Sleep(c.soon())
}

// missed is an election that one node does not hear about. The node receives the new
// leader's requests in the middle of the next election.
type missed struct {
	mu           sync.Mutex
	except, node string        // node hears only from except
	entries      time.Duration // how long entries are delayed after the first heartbeat
	next         chan struct{} // closed when the next election begins; nil if none is missed
}

// by returns a channel to wait on, and the extra delay for entries, if messages from one
// node to the other are held back. Otherwise the channel is nil.
func (m *missed) by(from, to string) (next <-chan struct{}, entries time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if to != m.node || from == m.except {
		return nil, 0
	}
	return m.next, m.entries
}

// isMissedBy reports whether node is missing an election.
func (m *missed) isMissedBy(node string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.next != nil && m.node == node
}

// hold blocks a request while messages between the two nodes are held back.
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

func (m *missed) begin(except, node string, entries time.Duration) (began bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.next != nil {
		return false
	}
	m.except, m.node, m.entries, m.next = except, node, entries, make(chan struct{})
	return true
}

func (m *missed) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	close(m.next)
	m.next = nil
}

// missLeader transfers leadership while one node, whose processor is busy, does not hear
// about it. The other nodes are then cut off from the new leader and elect another. The node
// is still saving the first of these terms when it is asked to vote in the second.
func (c *cluster) missLeader() (string, func()) {
	old := c.leader()
	if old == nil || len(c.machines) < 3 {
		return "", nil
	}
	heir, misses := c.randomPair()
	for heir == old.machine || misses == old.machine {
		heir, misses = c.randomPair()
	}
	if !c.missed.begin(old.machine.id, misses.id, c.soon()) {
		return "", nil
	}
	misses.taken.Store(int64(100 * time.Millisecond))
	elected := make(chan struct{})
	c.running.Go(func() {
		defer close(elected)
		defer c.missed.end()
		if !c.handOver(old, heir) {
			return
		}
		c.cutOff(heir, true, misses)
		if next := c.elections.awaitCandidate(10 * time.Second); next != nil && next != misses {
			misses.termDelay.Store(int64(c.between(100*time.Millisecond, 500*time.Millisecond)))
		}
	})
	return misses.id, func() {
		<-elected
		c.cutOff(heir, false, misses)
		misses.taken.Store(0)
	}
}

// returnLeader cuts the leader off until another node becomes a candidate. The old leader
// returns with entries that no other node has, while its successor writes its first entry
// slowly and waits for the processor in the middle of its requests.
func (c *cluster) returnLeader() (string, func()) {
	old := c.leader()
	if old == nil {
		return "", nil
	}
	c.cutOff(old.machine, true)
	next := c.elections.awaitCandidate(5 * time.Second)
	c.cutOff(old.machine, false)
	if next != nil {
		_, end := c.slowFirstWrite()
		next.taken.Store(int64(200 * time.Millisecond))
		c.elections.led.await(3 * time.Second)
		next.taken.Store(0)
		end()
	}
	return old.machine.id, nil
}

// patientFactor makes a leader lease outlast an election among nodes with the usual heartbeat timeout.
const patientFactor = 10

// changeTimeout is a rolling restart from a longer heartbeat timeout to the usual one. The leader comes last,
// and is cut off just before or after the last follower restarts.
func (c *cluster) changeTimeout() (string, func()) {
	p := c.leader()
	if p == nil || len(c.machines) < 3 {
		return "", nil
	}
	restart := func(m *machine, patient bool) {
		m.patient.Store(patient)
		defer m.patient.Store(false)
		if m.kill(m.current()) {
			c.restart(m)
		}
	}
	others := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m == p.machine })
	heir, grantors := others[0], others[1:][:c.draw(2)*(len(c.machines)/2)]
	for _, m := range others[:1+len(grantors)] {
		restart(m, true)
		time.Sleep(time.Second)
	}
	if c.handOver(p, heir) {
		time.Sleep(3 * time.Second) // until reads have asked for a lease
	}
	c.cutOff(heir, true)
	c.elections.deposed.fire()
	for _, m := range grantors {
		restart(m, false)
	}
	time.Sleep(patientFactor * time.Second / 2)
	restart(heir, false)
	c.cutOff(heir, false)
	return fmt.Sprintf("of %s and %d followers", heir.id, len(grantors)), nil
}

// handOver transfers leadership from p to heir, and reports whether a new leader was elected.
func (c *cluster) handOver(p *process, heir *machine) bool {
	led := c.elections.led.fired()
	c.running.Go(func() { _, _ = p.node.MoveLeadership(p.ctx, heir.id) }) // other faults may prevent it
	select {
	case <-led:
		return true
	case <-time.After(3 * time.Second):
		return false
	}
}
