package memtransport

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Any matches every node, in place of a node name.
const Any = "*"

// Network connects the transports that it opens, and no others. The zero value has no
// faults. A node's name is its id, or its address if it has no id.
//
// All methods are safe for concurrent use, and also affect messages in transit. A Network
// must not be copied after first use.
type Network struct {
	// Seed seeds the random faults of all links.
	Seed uint64

	// Trace, if not nil, is called for each event, possibly concurrently. It may call the
	// network's methods, for example to cut a link at a specific message. It must not
	// block or modify the request.
	Trace func(Event)

	mu        sync.Mutex
	calls     uint64
	endpoints map[string]*endpoint // by address
	cuts      rules[cut]
	links     rules[Link]
	wires     map[pair]*wire
}

// Cut drops all messages that the node from sends to the node to. Either may be [Any].
func (n *Network) Cut(from, to string) { n.setCut(lost, pair{from, to}) }

// Refuse is like [Network.Cut], but requests fail immediately, as if there were no route,
// instead of timing out.
func (n *Network) Refuse(from, to string) { n.setCut(refused, pair{from, to}) }

// Partition cuts both directions between a and b. With [Any] as one of them it
// isolates the other.
func (n *Network) Partition(a, b string) { n.setCut(lost, pair{a, b}, pair{b, a}) }

// Reconnect restores both directions between a and b. Either may be [Any].
func (n *Network) Reconnect(a, b string) { n.setCut(whole, pair{a, b}, pair{b, a}) }

// Heal undoes every Cut, Refuse and Partition. It does not affect SetLink.
func (n *Network) Heal() { n.setCut(whole, pair{Any, Any}) }

// cut is the state of a link: intact, silently dropping, or refusing.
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

// SetLink configures the link from one node to another. Either may be [Any], which
// overrides earlier settings for individual nodes. It panics if a probability in l is
// outside 0 to 1, or another field is negative.
func (n *Network) SetLink(from, to string, l Link) {
	l.check()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links.set(pair{from, to}, l)
	for p, w := range n.wires {
		if n.links.get(p).BytesPerSecond == 0 {
			w.lift()
		}
	}
}

func (n *Network) cut(p pair) cut {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cuts.get(p)
}

func (n *Network) isCut(p pair) bool { return n.cut(p) != whole }

// between returns the current settings and the state of the link p.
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

// add registers e at its addresses.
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

func (n *Network) all() (open []*endpoint) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for address, e := range n.endpoints {
		if address == e.addresses[0] {
			open = append(open, e)
		}
	}
	return open
}

func (n *Network) nextCall() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls++
	return n.calls
}

func (n *Network) trace(m Message, what Fate, delay time.Duration) {
	if n.Trace != nil {
		n.Trace(Event{At: time.Now(), Message: m, Fate: what, Delay: delay})
	}
}

// pair is a direction, from the first node to the second. Either may be Any.
type pair struct{ from, to string }

func (p pair) covers(q pair) bool {
	return (p.from == Any || p.from == q.from) && (p.to == Any || p.to == q.to)
}

// rules holds per-direction settings. The last matching rule wins.
type rules[T any] []rule[T]

type rule[T any] struct {
	of   pair
	says T
}

func (rs *rules[T]) set(of pair, says T) {
	*rs = slices.DeleteFunc(*rs, func(r rule[T]) bool { return of.covers(r.of) })
	*rs = append(*rs, rule[T]{of, says})
}

// get returns the setting for p, or the zero value if there is none.
func (rs rules[T]) get(p pair) T {
	for _, r := range slices.Backward(rs) {
		if r.of.covers(p) {
			return r.says
		}
	}
	var nothing T
	return nothing
}

// MinLatency is the minimum delivery time of a message.
const MinLatency = 100 * time.Microsecond

// defaultLate is the default for Link.Late.
const defaultLate = time.Second

// Link describes how messages travel in one direction. The zero value is a perfect link
// that delivers every message after MinLatency. Probabilities range from 0 to 1.
type Link struct {
	// Latency is the delivery time of a message, if it exceeds MinLatency.
	Latency time.Duration

	// Jitter is the maximum random extra delay. It lets requests overtake each other,
	// except within a pipeline.
	Jitter time.Duration

	// BytesPerSecond limits the bandwidth, with messages queuing behind each other; 0
	// means no limit. When the limit is removed, the queued parts of snapshots arrive at once.
	BytesPerSecond int

	// Drop is the probability that a message is lost.
	Drop float64

	// Duplicate is the probability that a request arrives a second time, up to Late after
	// the first.
	Duplicate float64

	// Reorder is the probability that a message is held back for up to Late while others
	// overtake it, even within a pipeline.
	Reorder float64

	// Late is the maximum delay for Duplicate and Reorder; 0 means one second. If it
	// exceeds the sender's timeout, a message may arrive after the sender has given up.
	Late time.Duration

	// Only, if not nil, selects the messages that Drop, Duplicate and Reorder apply to.
	// It must not block or modify the request.
	Only func(Message) bool
}

func (l Link) check() {
	for _, share := range []float64{l.Drop, l.Duplicate, l.Reorder} {
		if !(share >= 0 && share <= 1) {
			panic(fmt.Sprintf("memtransport: %v is not a probability: want 0 to 1", share))
		}
	}
	if l.Latency < 0 || l.Jitter < 0 || l.Late < 0 || l.BytesPerSecond < 0 {
		panic(fmt.Sprintf("memtransport: link settings must not be negative: %+v", l))
	}
}

// wire holds the state of one direction between two nodes.
type wire struct {
	mu   sync.Mutex
	rand *rand.Rand
	free time.Time // when the link becomes idle

	lifted chan struct{} // closed when the limit on the bandwidth is removed; nil if nothing has queued
}

func newWire(seed uint64, p pair) *wire {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%q%q", p.from, p.to) // writing to a hash never fails
	return &wire{rand: rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// passage is the fate of one message.
type passage struct {
	lost   bool
	held   bool          // others may overtake it
	delay  time.Duration // until it arrives
	copied bool
	after  time.Duration // further delay until the duplicate arrives
}

// draw decides the fate of m. It consumes the same count of random numbers for every
// message, so that changing a link does not affect the fate of later messages.
func (w *wire) draw(l Link, m Message, size int) passage {
	faulty := l.Only == nil || l.Only(m)
	queued, _ := w.pass(l, size)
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

// pass returns how long it takes to transmit size bytes, including queuing, and a channel that is
// closed when that no longer holds.
func (w *wire) pass(l Link, size int) (queued time.Duration, lifted <-chan struct{}) {
	if l.BytesPerSecond == 0 {
		return 0, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.free.Before(now) {
		w.free = now
	}
	w.free = w.free.Add(time.Duration(float64(size) / float64(l.BytesPerSecond) * float64(time.Second)))
	if w.lifted == nil {
		w.lifted = make(chan struct{})
	}
	return w.free.Sub(now), w.lifted
}

// lift empties the queue.
func (w *wire) lift() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lifted != nil {
		close(w.lifted)
	}
	w.free, w.lifted = time.Time{}, nil
}
