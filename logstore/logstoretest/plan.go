package logstoretest

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// limits are the numbers at which an index or a term needs another digit, byte or type.
var limits = []uint64{1 << 8, 1e4, 1 << 16, 1 << 31, 1 << 32, 1 << 53}

// leap returns a number just below one of the next two limits above n.
func leap(r *rand.Rand, n uint64) uint64 {
	at, _ := slices.BinarySearch(limits, n+8)
	if at += pick(r, 0, 0, 0, 1); at >= len(limits) {
		return n + 1 + r.Uint64N(50)
	}
	return limits[at] - r.Uint64N(6)
}

// plan returns the calls that Raft would make for a step, which may be none.
func (m *model) plan(s step, monotonic bool) []call {
	p := planner{model: m, Rand: rand.New(rand.NewPCG(s.seed, 2)), term: m.term, next: m.next, floor: m.floor}
	switch {
	case s.kind == stepTerm:
		p.newTerm()
	case s.kind == stepVote && len(m.votes) > 1 && len(m.terms) == 1 && m.votes[len(m.votes)-1].Term == m.term:
		return m.votes[len(m.votes)-1:] // the candidate asks again after a failure
	case s.kind == stepVote:
		for range max(1, s.times) {
			p.vote()
		}
	case m.failed.Kind == stepReplace || m.failed.Kind == stepSnapshot:
		return []call{m.failed}
	case m.failed.Kind == stepAppend && s.kind == stepAppend && p.IntN(3) > 0:
		return []call{m.failed} // the leader sends the entries again
	case s.kind == stepAppend:
		if m.failed.Kind == stepAppend {
			p.newTerm() // other entries at those indexes come from another leader
		}
		for range max(1, s.times) {
			p.append(s.count, s.size, s.layout)
		}
		for range besideCalls(s) {
			p.newTerm() // a heartbeat is handled outside Raft's main loop
		}
	case s.kind == stepReplace:
		p.replace(s.count, s.percent)
	case s.kind == stepCompact:
		p.compact(s)
	case s.kind == stepSnapshot:
		p.snapshot(s.far, monotonic)
	}
	return p.calls
}

func besideCalls(s step) int {
	if s.beside {
		return 32
	}
	return 0
}

// A planner collects calls, on the assumption that they succeed.
type planner struct {
	*model
	*rand.Rand
	term, next, floor uint64
	calls             []call
}

func (p *planner) newTerm() {
	if p.term++; len(p.calls) == 0 && p.IntN(12) == 0 {
		p.term = leap(p.Rand, p.term)
	}
	p.calls = append(p.calls, call{Kind: stepTerm, Term: p.term})
}

func (p *planner) vote() {
	p.newTerm()
	p.calls = append(p.calls, call{Kind: stepVote, Term: p.term, Seed: p.Uint64()})
}

func (p *planner) append(count, size int, l layout) {
	c := call{Kind: stepAppend, Term: p.term, Seed: p.Uint64(), Low: p.next, High: p.next + uint64(count) - 1, Size: size, Layout: l}
	p.calls, p.next = append(p.calls, c), c.High+1
}

// aligned returns at, or a position shortly before it at which a store may begin a block or a file.
func (p *planner) aligned(slots []slot, at int) int {
	round, kind := pick[uint64](p.Rand, 16, 64, 100, 256, 1000, 1024), p.IntN(6)
	for i := at; i > at*3/4 && i < len(slots); i-- {
		if kind == 0 && slots[i].step != slots[i-1].step || kind == 1 && slots[i].index%round == 0 || kind == 2 && uint64(i)%round == 0 {
			return i
		}
	}
	return at
}

func (p *planner) replace(count, percent int) {
	log := p.between(p.floor+1, p.next-1)
	if len(log) == 0 {
		return
	}
	at := max(0, len(log)-count)
	if percent > 0 {
		at = p.aligned(log, len(log)-max(1, len(log)*percent/100))
	} else if count == 0 {
		at = slices.IndexFunc(log, func(s slot) bool { return s.step == log[len(log)-1].step })
	}
	p.newTerm()
	p.next = log[at].index
	p.calls = append(p.calls, call{Kind: stepReplace, Low: p.next, High: p.slots[len(p.slots)-1].index})
}

// compact deletes the oldest entries. Raft's main loop may do anything meanwhile.
func (p *planner) compact(s step) {
	log := p.between(0, p.next-1)
	if len(log) == 0 {
		return
	}
	n := max(1, len(log)-s.count)
	if s.percent > 0 {
		n = p.aligned(log, max(1, len(log)*s.percent/100))
	}
	high := log[n-1].index
	if n < len(log) {
		high += p.Uint64N(log[n].index - high) // it may lie in a gap
	}
	p.calls, p.floor = append(p.calls, call{Kind: stepCompact, High: high}), max(p.floor, high)
	if !s.beside || p.failed.Kind != 0 {
		return
	}
	if s.only == stepVote { // few, because one after the deletion would replace those that it has lost
		p.vote()
		p.vote()
		return
	}
	if s.only == 0 && p.IntN(4) == 0 {
		p.replace(1+p.IntN(3), 0)
	}
	for range besideCalls(s) {
		if s.only == 0 && p.IntN(5) == 0 {
			p.vote()
		}
		p.append(1+p.IntN(3), 200, varied)
	}
}

// snapshot empties a monotonic log. In another, Raft keeps some entries, and leaves a gap after them.
func (p *planner) snapshot(far, monotonic bool) {
	switch {
	case p.inDoubt():
	case far:
		p.calls = append(p.calls, call{Kind: stepSnapshot, High: leap(p.Rand, p.next)})
	case monotonic || len(p.slots) < 2:
		p.calls = append(p.calls, call{Kind: stepSnapshot, High: p.next - 1 + p.Uint64N(pick[uint64](p.Rand, 1, 50))})
	default:
		p.compact(step{count: 1 + p.IntN(len(p.slots))})
		for i := range p.calls {
			p.calls[i].Snapshot = p.next + p.Uint64N(pick[uint64](p.Rand, 3, 3000))
		}
	}
}

func (c call) String() string {
	switch c.Kind {
	case stepTerm:
		return fmt.Sprintf("set the term to %d", c.Term)
	case stepVote:
		return fmt.Sprintf("vote in term %d", c.Term)
	case stepAppend:
		return fmt.Sprintf("append %d to %d (term %d, up to %d bytes each)", c.Low, c.High, c.Term, c.Size)
	case stepReplace:
		return fmt.Sprintf("delete the newest entries, %d to %d", c.Low, c.High)
	case stepCompact:
		return fmt.Sprintf("delete the oldest entries, up to %d", c.High)
	}
	return fmt.Sprintf("delete all entries for a snapshot at %d", c.High)
}
