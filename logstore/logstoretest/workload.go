package logstoretest

import (
	"iter"
	"math/rand/v2"
	"slices"
)

// A step is something that Raft or the machine does to a store. It names no index, but
// refers to the log as it finds it, so that any subsequence of a run is a run too.
type step struct {
	kind stepKind
	seed uint64 // of the choices that the fields leave open

	// An append has count entries of up to size bytes. A replacement deletes count entries, or else
	// percent of them, or else the last append. A compaction deletes percent, or else keeps count.
	count, size, percent int

	layout layout
	times  int  // repeats an append or a vote
	far    bool // a snapshot is far ahead of the log
	beside bool // Raft's other goroutines write meanwhile
	// only is stepAppend or stepVote if they write nothing else during a compaction. A store may notice one
	// kind of write and start again, which hides that it would lose the other.
	only stepKind

	fault fault
	loss  loss // of a power cut
}

type stepKind int

const (
	stepOpen stepKind = iota // any step opens a closed store first, but only this one with a fault
	stepRead
	stepAppend
	stepVote
	stepTerm
	stepReplace  // a new leader deletes the newest entries
	stepCompact  // a snapshot deletes the oldest
	stepSnapshot // a snapshot from the leader makes the log continue at a higher index
	stepClose
	stepKill
	stepCut
)

// The limits of the batch that a keyval follower stores, which is a request of its leader.
const (
	maxBatchEntries = 4096
	maxBatchBytes   = 16 << 20
	entryOverhead   = 100 // what a node counts for an entry besides its data
)

// A generator draws the steps of a run.
type generator struct {
	*rand.Rand

	// newFile reports whether the store has begun another file since the last call.
	newFile func() bool

	steady bool // there are no restarts, which would reset what a store keeps in memory
}

func newGenerator(seed uint64, newFile func() bool) generator {
	return generator{Rand: rand.New(rand.NewPCG(seed, 1)), newFile: newFile}
}

// A workload is a kind of run. Each keeps the others' dimensions small, so that it is quick.
type workload func(generator) iter.Seq[step]

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func shuffled[T any](r *rand.Rand, all ...T) []T {
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// draw returns a step that writes little.
func (g generator) draw(kind stepKind) step {
	s := step{kind: kind, seed: g.Uint64()}
	switch kind {
	case stepSnapshot:
		s.far = g.IntN(2) == 0
	case stepAppend:
		s.count, s.size = pick(g.Rand, 1, 1, 1, 2, 3, 1+g.IntN(16), 1+g.IntN(80)), pick(g.Rand, 40, 600, 600, 20_000)
		s.size, s.beside = min(s.size, 100_000/s.count), g.IntN(8) == 0
	case stepReplace:
		s.count = pick(g.Rand, 0, 1, 1+g.IntN(8), 1+g.IntN(100))
	case stepCompact:
		s.count, s.percent, s.beside = g.IntN(3), pick(g.Rand, 0, 1, 1+g.IntN(99), 1+g.IntN(99)), g.IntN(3) == 0
		s.only = pick(g.Rand, 0, 0, stepAppend, stepVote)
	default:
	}
	return s
}

// reopened returns the steps, and at times a restart after them.
func (g generator) reopened(oneIn int, steps ...step) []step {
	if g.IntN(oneIn) > 0 || g.steady {
		return steps
	}
	return append(steps, g.draw(stepClose), g.draw(stepOpen))
}

// emit yields the steps, and reports whether the run goes on.
func emit(yield func(step) bool, steps ...step) bool {
	return !slices.ContainsFunc(steps, func(s step) bool { return !yield(s) })
}

// mixed is a short log with every kind of step in every order. The kinds are dealt from a
// deck, so that none is left out by chance.
func mixed(decks int) workload {
	return func(g generator) iter.Seq[step] {
		steps := []step{g.draw(stepOpen)}
		for range decks {
			deck := append(slices.Repeat([]stepKind{stepAppend}, 10), stepRead, stepVote, stepVote, stepTerm,
				stepReplace, stepReplace, stepCompact, stepCompact, stepSnapshot, stepSnapshot)
			far := g.IntN(2) == 0 // one of the two is
			for _, kind := range shuffled(g.Rand, deck...) {
				oneIn := 12
				if kind >= stepReplace {
					oneIn = 4
				}
				s := g.draw(kind)
				if kind == stepSnapshot {
					s.far, far = far, !far
				}
				steps = append(steps, g.reopened(oneIn, s)...)
			}
		}
		return slices.Values(steps)
	}
}

// batches appends batches of every shape that fits in a number of bytes, and deletes thousands of
// entries at once. A store that splits a batch may get a remainder wrong, or its absence.
func batches(most int) workload {
	return func(g generator) iter.Seq[step] {
		most := min(most, maxBatchBytes)
		var all []step
		add := func(count, size int, l layout) {
			size = min(size, most/count-entryOverhead)
			all = append(all, step{kind: stepAppend, seed: g.Uint64(), count: count, size: max(size, 1), layout: l})
		}
		for _, count := range []int{64, 256, 1000, 1024, 4000, maxBatchEntries, 100 + g.IntN(900), 1025 + g.IntN(3000)} {
			add(count, pick(g.Rand, 20, 200), varied)
		}
		for size := 128; size <= 1<<16; size *= 2 {
			add(min(size, 144), size+8, rising) // one of them fills a buffer or a block exactly
		}
		for _, size := range []int{100 << 10, 1 << 20, 5 << 20} {
			add(1, size+g.IntN(size/2), uniform)
		}
		add(3, 600<<10, uniform)
		add(12, 300<<10, varied)
		add(61, maxBatchBytes, uniform)
		add(4093, maxBatchBytes, uniform)

		steps := []step{g.draw(stepOpen), g.draw(stepVote)}
		for _, s := range shuffled(g.Rand, all...) {
			steps = append(steps, g.reopened(max(1, 4-s.count*s.size>>20), s)...)
			if g.IntN(2) == 0 {
				s.seed, s.beside = s.seed+1, g.IntN(2) == 0 // other entries of the same sizes take their place
				steps = append(steps, step{kind: stepReplace, seed: g.Uint64(), count: pick(g.Rand, 0, 1+s.count*2/3)})
				if s.count*s.size < most/4 {
					steps = append(steps, s)
				}
			}
			steps = append(steps, g.draw(pick(g.Rand, stepAppend, stepAppend, stepVote)))
			if s.count*s.size > 2<<20 || g.IntN(3) == 0 {
				steps = append(steps, g.reopened(3, step{kind: stepCompact, seed: g.Uint64(), count: 1 + g.IntN(20), beside: g.IntN(2) == 0})...)
			}
		}
		return slices.Values(steps)
	}
}

// largest appends the batch that Raft's defaults allow with entries of 1 MiB.
func largest(g generator) iter.Seq[step] {
	return slices.Values([]step{g.draw(stepAppend), {kind: stepAppend, seed: g.Uint64(), count: 64, size: largeEntry + 1, layout: uniform}})
}

// races replaces entries again and again, because a read disturbs a deletion only if they overlap just so.
func races(g generator) iter.Seq[step] {
	var steps []step
	for range 100 {
		size := pick(g.Rand, 200, 8<<10, 256<<10)
		batch := step{kind: stepAppend, seed: g.Uint64(), count: 1 + g.IntN(min(64, 1<<20/size)), size: size, layout: uniform}
		steps = append(steps, batch, step{kind: stepReplace, seed: g.Uint64()})
	}
	return slices.Values(steps)
}

// waves lets the log grow to each size in turn, in MiB, and then takes most of it away. That
// leads a store through its files and compactions.
func waves(sizes ...int) workload {
	return func(g generator) iter.Seq[step] {
		return func(yield func(step) bool) {
			votes, singles := g.draw(stepVote), g.draw(stepAppend)
			votes.times, singles.times, singles.count, singles.beside = min(4*slices.Max(sizes), 260), min(8*slices.Max(sizes), 520), 1, false
			ok := emit(yield, g.draw(stepOpen), votes, singles)
			for i, size := range sizes {
				g.steady = i == 0
				ok = ok && g.grow(yield, size<<20) && emit(yield, g.ebb(i, size<<20)...)
			}
		}
	}
}

// wave lets the log grow to a size in MiB, and deletes most of it. A store may compact its files then, at the
// next write, or when it is reopened.
func wave(size int) workload {
	return func(g generator) iter.Seq[step] {
		return func(yield func(step) bool) {
			most := step{kind: stepCompact, seed: g.Uint64(), percent: 85}
			next := step{kind: stepAppend, seed: g.Uint64(), count: 1, size: 100}
			_ = emit(yield, g.draw(stepOpen), g.draw(stepVote)) && g.grow(yield, size<<20) && emit(yield, most, next, g.draw(stepClose), g.draw(stepOpen))
		}
	}
}

// grow appends that many bytes. Where the store begins a file, it stays a while.
func (g generator) grow(yield func(step) bool, bytes int) bool {
	const appends = 16
	batch := step{kind: stepAppend, size: pick(g.Rand, 2<<10, 8<<10, 32<<10), layout: uniform}
	batch.count = min(max(1, min(bytes/appends, 2<<20)/batch.size), maxBatchEntries)
	g.newFile()
	for edges := 0; bytes > 0; bytes -= batch.count * batch.size {
		batch.seed = g.Uint64()
		steps := []step{batch}
		if g.IntN(4) == 0 {
			steps = append(steps, g.draw(pick(g.Rand, stepAppend, stepAppend, stepVote, stepTerm)))
		}
		if !emit(yield, steps...) {
			return false
		}
		if g.newFile() && edges < 3 {
			edges++
			back := step{kind: stepReplace, seed: g.Uint64(), count: pick(g.Rand, 0, 1, batch.count+1)}
			if !emit(yield, slices.Concat(g.reopened(3), g.reopened(3, back), []step{g.draw(stepAppend)})...) {
				return false
			}
			g.newFile()
		}
	}
	return true
}

// ebb returns the deletions that end the nth wave, of that many bytes. They leave some MiB, a few
// entries or none, in turn, with and without concurrent writes. At times, those entries are of all sizes.
func (g generator) ebb(nth, bytes int) []step {
	compact := func(percent, keep int, beside bool) step {
		return step{kind: stepCompact, seed: g.Uint64(), percent: percent, count: keep, beside: beside}
	}
	during := func(kind stepKind) step {
		s := compact(75, 0, true)
		s.only = kind
		return s
	}
	most := []step{
		compact(80, 0, true), compact(0, 0, false), compact(75, 0, false), compact(0, g.IntN(9), true),
		g.draw(stepSnapshot), during(stepVote), during(stepAppend),
	}[nth%7]
	last := []step{g.draw(stepAppend), g.draw(stepVote)}
	if nth%3 == 0 {
		for _, part := range shuffled(g.Rand, 12, 100) {
			last = append(last, step{kind: stepAppend, seed: g.Uint64(), count: 1, size: min(bytes/part, 5<<20), layout: uniform}, g.draw(stepAppend))
		}
	}
	return slices.Concat(
		g.reopened(2),
		g.reopened(3, step{kind: stepReplace, seed: g.Uint64(), percent: 25 + g.IntN(10)}),
		g.reopened(4, last...),
		g.reopened(2, most),
		g.reopened(2, g.draw(stepAppend), g.draw(stepRead)))
}

// wavesUpTo returns the waves whose highest has that many MiB.
func wavesUpTo(highest int) workload {
	sizes := []int{16, 14, 18, 14, 14, 16, 14, 2}
	for i := range sizes {
		sizes[i] = min(sizes[i], max(1, highest/4))
	}
	return waves(append(sizes, 1, highest)...)
}
