package transporttest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// An op is something that Raft does with a transport.
type op int

const (
	opEntries op = iota
	opPipeline
	opSnapshot
	opHeartbeat
	opVote
	opPreVote
	opTimeoutNow
	opRestart
	opMove
)

// A fault happens to one request of a step.
type fault string

const (
	rejected  fault = "is rejected"
	refused   fault = "gets an error"
	unread    fault = "gets an error before the snapshot is read"
	shortened fault = "has a snapshot that ends before its size"
	abandoned fault = "is abandoned" // the pipeline is closed, or the snapshot's reader fails
	held      fault = "is answered after it has timed out"
)

// A spread says how the sizes of a step's entries or snapshots vary.
type spread string

const (
	exactly spread = "exactly"
	upTo    spread = "up to"
	falling spread = "falling sizes from" // so that the encoded length meets a limit exactly
)

// A step is what one of Raft's goroutines does for a while, for each of some peers. Any steps may
// overlap, because a new leader does not wait for the calls of its earlier terms.
type step struct {
	number int
	group  int // steps of one group run concurrently, after those of earlier groups
	op     op
	from   int
	to     []int
	seed   uint64 // decides all details

	term, prev uint64 // only this step has the term, but its indexes recur
	count      int    // of requests to each peer
	entries    int    // in a request, at most
	size       int    // of an entry or a snapshot
	spread     spread
	blank      bool // the data is mostly zeros

	slowReceiver, slowSender time.Duration // pauses in Raft's handler, and in its readers of snapshots and futures

	fault   fault
	faultAt int
	always  bool // the fault happens to every request, which uses up whatever a failure leaks
}

func nodeName(i int) string { return fmt.Sprint("n", i+1) }

func (s *step) String() string {
	switch s.op {
	case opRestart:
		return nodeName(s.from) + " restarts"
	case opMove:
		return nodeName(s.from) + " restarts at another address"
	}
	var peers []string
	for _, i := range s.to {
		peers = append(peers, nodeName(i))
	}
	entries := fmt.Sprintf("AppendEntries with up to %d entries of %s %d bytes", s.entries, s.spread, s.size)
	what := []string{
		entries, "pipelined " + entries, fmt.Sprintf("InstallSnapshot of %s %d bytes", s.spread, s.size),
		"heartbeat", "RequestVote", "RequestPreVote", "TimeoutNow",
	}[s.op]
	text := fmt.Sprintf("%s sends %s: %d × %s, in term %d", nodeName(s.from), strings.Join(peers, " and "), s.count, what, s.term)
	if s.slowReceiver > 0 {
		text += "; the receiver is slow"
	}
	if s.slowSender > 0 && (s.op == opPipeline || s.op == opSnapshot) {
		text += "; the sender reads slowly"
	}
	if s.always {
		text += fmt.Sprint("; each request ", s.fault)
	} else if s.fault != "" {
		text += fmt.Sprintf("; request %d %s", s.faultAt+1, s.fault)
	}
	return text
}

// The limits of a keyval node's request with several entries.
const (
	maxRequestEntries = 4096
	maxRequestBytes   = 16 << 20
	entryOverhead     = 100 // what a node counts for an entry besides its data
)

// A plan is the steps for one cluster. A generator does not leave it to chance which operations and
// orders of magnitude occur, only their details, order and company.
type plan struct {
	*rand.Rand
	nodes       int
	term, index uint64  // the first ones
	faults      []fault // that may happen to any step
	steps       []*step
}

func newPlan(r *rand.Rand, nodes int, faults ...fault) *plan {
	// Numbers begin just below a power of two, where encodings get longer or overflow.
	below := func() uint64 { return 1<<[]int{8, 16, 31, 32, 53, 62}[r.IntN(6)] - 1 - r.Uint64N(255) }
	return &plan{Rand: r, nodes: nodes, term: below(), index: below(), faults: faults}
}

// scaled returns a number from 1 to most. Each order of magnitude is equally likely.
func scaled(r *rand.Rand, most int) int {
	for r.IntN(most/2+1) > 0 && r.IntN(6) > 0 {
		most /= 2
	}
	return most - r.IntN(most/2+1)*min(most-1, 1)
}

func (p *plan) pause() time.Duration {
	return time.Duration(p.IntN(3)/2*(1+p.IntN(10))) * time.Millisecond
}

// draw returns a step with requests of about bytes each, to two peers.
func (p *plan) draw(o op, bytes int) *step {
	const volume = 2 << 20 // for each peer, unless one request is larger
	order := p.Perm(p.nodes)
	s := &step{
		op: o, from: order[0], to: order[1:3], seed: p.Uint64(),
		prev:    []uint64{0, p.Uint64N(3), p.index, p.index + p.Uint64N(300)}[p.IntN(4)],
		count:   scaled(p.Rand, min(max(volume/bytes, 1), 24)),
		entries: 1, size: bytes, spread: []spread{exactly, upTo, falling}[p.IntN(3)], blank: p.IntN(8) == 0,
		slowReceiver: p.pause(), slowSender: p.pause(),
	}
	if o <= opPipeline {
		if p.IntN(3) > 0 {
			s.entries = scaled(p.Rand, min(bytes/entryOverhead+4, []int{64, maxRequestEntries}[p.IntN(2)]))
		}
		s.size = min(bytes/s.entries, maxRequestBytes/s.entries-entryOverhead)
	}
	if len(p.faults) > 0 && p.IntN(4) == 0 {
		s.fault, s.faultAt = p.faults[p.IntN(len(p.faults))], p.IntN(min(s.count, 4))
	}
	if s.fault == abandoned && o != opPipeline && o != opSnapshot {
		s.fault = ""
	}
	return s
}

// light returns a step that takes little time. Only one step of a group may send TimeoutNow, which
// has no term to tell steps apart.
func (p *plan) light() *step { return p.draw(op(p.IntN(int(opTimeoutNow))), scaled(p.Rand, 8<<10)) }

// towards makes s send only to the node to.
func (p *plan) towards(to int, s *step) *step {
	s.from, s.to = (to+1+p.IntN(p.nodes-1))%p.nodes, []int{to}
	return s
}

// add appends a group.
func (p *plan) add(group ...*step) {
	first := len(p.steps)
	for _, s := range group {
		s.number, s.group = len(p.steps)+1, first
		s.term = p.term + 2*uint64(s.number) // its older entries have the term in between
		p.steps = append(p.steps, s)
	}
}

// crowded returns s, a step like it for the same receiver, and some others.
func (p *plan) crowded(s *step, bytes int) []*step {
	group := []*step{s}
	if s.op != opTimeoutNow {
		twin := p.towards(s.to[0], p.draw(s.op, bytes))
		if group = append(group, twin); p.IntN(2) == 0 {
			twin.from = s.from
		}
	}
	for range p.IntN(3) {
		group = append(group, p.light())
	}
	return group
}

// many returns s, and n short steps on the same way.
func (p *plan) many(n int, s *step) []*step {
	group := []*step{s}
	for range n {
		other := p.sameWay(s, p.light())
		other.count, other.slowReceiver = min(other.count, 4), 0
		group = append(group, other)
	}
	return group
}

// everySize adds each operation, those that carry data in each power of two up to most bytes, and a crowd
// of concurrent steps on one way.
func (p *plan) everySize(most, crowd int) *plan {
	const burst = 520 // requests: enough to go around a ring of buffers, or a counter of one byte twice
	var groups [][]*step
	var again []*step
	for o := range opRestart {
		for bytes := most; bytes > 0; bytes /= 2 {
			if o > opSnapshot && bytes > 8 || bytes > 8 && bytes < 256 {
				continue
			}
			s := p.draw(o, bytes)
			if bytes >= 4<<10 {
				s.spread, s.fault, s.count = exactly, "", max(s.count, min(4, 8<<20/bytes)) // so that the peers' requests overlap
			}
			if bytes == maxRequestBytes && o <= opPipeline {
				s.entries = []int{maxRequestEntries, 61}[o]
				s.size = bytes/s.entries - entryOverhead
			}
			groups = append(groups, p.crowded(s, max(bytes-p.IntN(bytes/2+1), 1)))
		}
		long := p.draw(o, 1<<(9+p.IntN(4)))
		long.count, long.to, long.fault, long.slowSender = burst, long.to[:1], "", 10*time.Millisecond
		long.entries, long.spread = min(long.entries, 3), falling
		groups = append(groups, []*step{long})
		first := p.draw(o, scaled(p.Rand, 64<<10))
		first.count, first.to, first.fault, first.entries = 1, first.to[:1], "", first.entries+1
		again = append(again, first)
		for _, f := range p.faults {
			s := p.draw(o, 1<<10)
			if s.fault, s.faultAt, s.count = f, 1, 4; f == refused {
				s.count, s.always, s.to = 130, true, s.to[:1]
			}
			groups = append(groups, []*step{s})
		}
	}
	for bytes := 16 << 10; bytes <= most; bytes *= 8 { // a ring may be only for large entries
		s := p.draw(op(p.IntN(2)), bytes)
		s.count = min(24<<20/bytes, 130)
		s.to, s.fault, s.entries, s.size, s.spread = s.to[:1], "", 1, bytes+s.count, falling
		groups = append(groups, []*step{s})
	}
	groups = append(groups, p.many(crowd, p.towards(0, p.light())))
	for _, i := range p.Perm(len(groups)) {
		p.add(groups[i]...)
	}
	for _, s := range again { // a later term has other data of the same size at the same indexes
		p.add(s)
		if beat := p.sameWay(s, p.draw(opHeartbeat, 1)); s.op <= opSnapshot {
			p.add(beat)
			beat.term = s.term // as a leader's heartbeats and entries have
		}
		p.add(new(*s))
	}
	return p
}

// restarts adds traffic during which its receivers restart, and requests that their senders abandon.
func (p *plan) restarts() *plan {
	for _, o := range p.Perm(int(opRestart)) {
		node := p.IntN(p.nodes)
		busy := p.towards(node, p.draw(op(o), scaled(p.Rand, 1<<20)))
		busy.count, busy.slowReceiver = busy.count+3, 5*time.Millisecond
		restart := &step{op: opRestart + op(p.IntN(2)), from: node, seed: p.Uint64()}
		p.add(slices.Concat([]*step{restart, p.towards(node, p.light())}, p.many(scaled(p.Rand, 24), busy))...)
		if p.IntN(2) == 0 { // the second takes the address that the first has left
			p.add(&step{op: opMove, from: node})
			p.add(&step{op: opMove, from: (node + 1) % p.nodes})
		}
		left := p.draw(opPipeline+op(p.IntN(2)), scaled(p.Rand, 256<<10))
		left.fault, left.faultAt, left.slowReceiver = abandoned, left.count-1, 5*time.Millisecond
		p.add(left)
		p.add(p.sameWay(left, p.draw(left.op, left.size+1)), p.sameWay(left, p.light()))
		p.add(p.crowded(p.towards(node, p.light()), 100)...)
	}
	return p
}

// sameWay gives s the sender and the receivers of another step.
func (p *plan) sameWay(as, s *step) *step {
	s.from, s.to = as.from, as.to
	return s
}

// timeout adds a request that outlasts its sender's patience, and then requests of each kind on
// the same way. A late response may wait in a pool until all other slots have been used.
func (p *plan) timeout(o op, f fault, alone bool) *plan {
	const slots = 260
	// A transport may wait longer for a larger snapshot: usually for each 256 KiB.
	late := p.draw(o, scaled(p.Rand, 250<<10))
	late.spread = exactly
	late.fault, late.faultAt, late.count, late.slowReceiver = f, 1, 2, p.pause()*3
	next := func(o op, count int) *step {
		s := p.sameWay(late, p.draw(o, 100))
		s.count = count
		return s
	}
	p.add(next(o, 2))
	if alone {
		p.add(late)
		p.add(next(o, slots))
	} else { // others wait behind it, and a large one is cut off while it is being written
		large := p.sameWay(late, p.draw(op(p.IntN(2)), 2<<20))
		p.add(append(p.many(8, late), large, p.light())...)
	}
	for _, o := range slices.Concat(p.Perm(int(opRestart)), []int{int(o)}) {
		p.add(next(op(o), 1+p.IntN(12)))
	}
	return p
}
