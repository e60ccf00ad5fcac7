package memtransport

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Any stands for every node, in place of the name of one.
const Any = "*"

// Network is what the transports that it opens reach each other through, and
// nobody else. Its zero value has no faults. A node's name is its id, or its
// address if it has none.
//
// All methods may be called at any time, from any goroutine, and count for what is
// on its way too. A Network must not be copied once it is in use.
type Network struct {
	// Seed chooses the faults of links that have any.
	Seed uint64

	// Trace is told what happens to each message, unless it is nil. Several
	// goroutines may call it at once. It may call the network's methods, to cut a
	// link at just that message, for instance. It must not wait, nor change the
	// request.
	Trace func(Event)

	mu        sync.Mutex
	calls     uint64
	endpoints map[string]*endpoint // by address
	cuts      rules[cut]
	links     rules[Link]
	wires     map[pair]*wire
}

// Cut loses all that from sends to to. Either may be [Any].
func (n *Network) Cut(from, to string) { n.setCut(lost, pair{from, to}) }

// Refuse is a [Network.Cut] of which from is told: its requests fail at once, as where
// there is no route, and not when it has waited for an answer.
func (n *Network) Refuse(from, to string) { n.setCut(refused, pair{from, to}) }

// Partition cuts both directions between a and b. With [Any] as one of them it
// isolates the other.
func (n *Network) Partition(a, b string) { n.setCut(lost, pair{a, b}, pair{b, a}) }

// Reconnect joins a and b again, both ways. Either may be [Any].
func (n *Network) Reconnect(a, b string) { n.setCut(whole, pair{a, b}, pair{b, a}) }

// Heal takes back every Cut, Refuse and Partition. Links stay as SetLink made them.
func (n *Network) Heal() { n.setCut(whole, pair{Any, Any}) }

// cut is whether a link is, and how its sender notices.
type cut int

const (
	whole cut = iota
	lost
	refused
)

func (n *Network) setCut(is cut, pairs ...pair) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range pairs {
		n.cuts.set(p, is)
	}
}

// SetLink says how messages travel from from to to. Either may be [Any], which
// takes back what was said of single nodes before. It panics if a share in l is not
// between 0 and 1, or anything else is negative.
func (n *Network) SetLink(from, to string, l Link) {
	l.check()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links.set(pair{from, to}, l)
}

func (n *Network) cut(p pair) cut {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts.get(p)
}

func (n *Network) isCut(p pair) bool { return n.cut(p) != whole }

// between returns how messages travel along p at the moment, and what along.
func (n *Network) between(p pair) (Link, *wire) {
	n.mu.Lock()
	defer n.mu.Unlock()
	w, ok := n.wires[p]
	if !ok {
		if n.wires == nil {
			n.wires = map[pair]*wire{}
		}
		w = newWire(n.Seed, p)
		n.wires[p] = w
	}
	return n.links.get(p), w
}

// add makes e the one that is reached at its addresses.
func (n *Network) add(e *endpoint) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range e.addresses {
		if n.endpoints[a] != nil {
			return fmt.Errorf("address %s: already in use on this network", a)
		}
	}
	if n.endpoints == nil {
		n.endpoints = map[string]*endpoint{}
	}
	for _, a := range e.addresses {
		n.endpoints[a] = e
	}
	return nil
}

func (n *Network) remove(e *endpoint) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range e.addresses {
		if n.endpoints[a] == e {
			delete(n.endpoints, a)
		}
	}
}

func (n *Network) at(address string) *endpoint {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.endpoints[address]
}

func (n *Network) nextCall() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls++
	return n.calls
}

func (n *Network) tell(m Message, what Fate, delay time.Duration) {
	if n.Trace != nil {
		n.Trace(Event{At: time.Now(), Message: m, Fate: what, Delay: delay})
	}
}

// pair is a direction, from the first node to the second. Either may be Any.
type pair struct{ from, to string }

func (p pair) covers(q pair) bool {
	return (p.from == Any || p.from == q.from) && (p.to == Any || p.to == q.to)
}

// rules are what was said of directions. The last word counts.
type rules[T any] []rule[T]

type rule[T any] struct {
	of   pair
	says T
}

func (rs *rules[T]) set(of pair, says T) {
	*rs = slices.DeleteFunc(*rs, func(r rule[T]) bool { return of.covers(r.of) })
	*rs = append(*rs, rule[T]{of, says})
}

// get returns what holds between two nodes; the zero value if nothing was said.
func (rs rules[T]) get(p pair) T {
	for _, r := range slices.Backward(rs) {
		if r.of.covers(p) {
			return r.says
		}
	}
	var nothing T
	return nothing
}

// MinLatency is the least time that a message travels.
const MinLatency = 100 * time.Microsecond

// defaultLate is what a Link's Late is when it is not set.
const defaultLate = time.Second

// Link is how messages travel in one direction. The zero value is a perfect link:
// all arrive, after MinLatency. Shares are from 0 to 1.
type Link struct {
	// Latency is how long a message travels, if that is more than MinLatency.
	Latency time.Duration

	// Jitter is how much longer at most, at random. It lets requests overtake each
	// other, but for those of one pipeline.
	Jitter time.Duration

	// BytesPerSecond is what passes at most, one message behind the other; 0 is
	// no limit.
	BytesPerSecond int

	// Drop is the share of messages that are lost.
	Drop float64

	// Duplicate is the share of requests that arrive a second time, up to Late
	// after the first.
	Duplicate float64

	// Reorder is the share of messages that are held back for up to Late, while
	// others pass, also those of the same pipeline.
	Reorder float64

	// Late is the longest time for Duplicate and Reorder; 0 means one second.
	// With more than the timeout of the sender, a message may arrive after it has
	// given up.
	Late time.Duration

	// Only, unless nil, chooses the messages that Drop, Duplicate and Reorder are
	// for. It must not wait, nor change the request.
	Only func(Message) bool
}

func (l Link) check() {
	for _, share := range []float64{l.Drop, l.Duplicate, l.Reorder} {
		if !(share >= 0 && share <= 1) {
			panic(fmt.Sprintf("memtransport: %v is not a share: want 0 to 1", share))
		}
	}
	if l.Latency < 0 || l.Jitter < 0 || l.Late < 0 || l.BytesPerSecond < 0 {
		panic(fmt.Sprintf("memtransport: a link cannot have less than nothing: %+v", l))
	}
}

// wire is a direction between two nodes, and what is random about it.
type wire struct {
	mu   sync.Mutex
	rand *rand.Rand
	free time.Time // when all that was sent has passed
}

func newWire(seed uint64, p pair) *wire {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%q%q", p.from, p.to) // a hash takes everything
	return &wire{rand: rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// passage is what becomes of one message.
type passage struct {
	lost   bool
	held   bool          // others pass it
	delay  time.Duration // until it arrives
	copied bool
	after  time.Duration // from then until the copy does
}

// draw decides over m. It takes as many random numbers for each message, so that
// changing a link does not change what becomes of later ones.
func (w *wire) draw(l Link, m Message, size int) passage {
	faulty := l.Only == nil || l.Only(m)
	queued := w.pass(l, size)
	w.mu.Lock()
	defer w.mu.Unlock()
	hits := func(share float64) bool { return w.rand.Float64() < share && faulty }
	upTo := func(d time.Duration) time.Duration { return time.Duration(w.rand.Float64() * float64(d)) }
	late := l.Late
	if late == 0 {
		late = defaultLate
	}
	p := passage{lost: hits(l.Drop), held: hits(l.Reorder), copied: hits(l.Duplicate) && !m.Answer}
	p.delay = max(l.Latency, MinLatency) + queued + upTo(l.Jitter)
	if held := upTo(late); p.held {
		p.delay += held
	}
	p.after = upTo(late)
	return p
}

// pass returns how long it takes until so many bytes are through.
func (w *wire) pass(l Link, size int) time.Duration {
	if l.BytesPerSecond == 0 {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.free.Before(now) {
		w.free = now
	}
	w.free = w.free.Add(time.Duration(float64(size) / float64(l.BytesPerSecond) * float64(time.Second)))
	return w.free.Sub(now)
}
