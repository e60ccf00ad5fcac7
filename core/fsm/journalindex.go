package fsm

import (
	"cmp"
	"container/heap"
	"iter"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
)

// editRun is some edits of one class, in the order of their keys and then of their revisions.
type editRun struct {
	queue *queue[edit] // a view
	base  int
	order []uint32 // positions in the queue, from base
}

func (r *editRun) at(i int) *edit { return r.queue.at(r.base + int(r.order[i])) }

// below returns the number of edits whose keys are less than key.
func (r *editRun) below(key string) int {
	return sort.Search(len(r.order), func(i int) bool { return r.at(i).key() >= key })
}

// descending yields the positions in [from, to), from the last to the first.
func descending(from, to int) iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := to - 1; i >= from && yield(i); i-- {
		}
	}
}

// sortEdits returns the run of the selected edits at some positions, none of which is below base.
func sortEdits(q *queue[edit], base int, positions iter.Seq[int], selected func(*edit) bool) editRun {
	type keyed struct {
		key string
		at  uint32
	}
	var all []keyed
	for i := range positions {
		if e := q.at(i); selected(e) {
			all = append(all, keyed{e.key(), uint32(i - base)})
		}
	}
	slices.SortFunc(all, func(a, b keyed) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.at, b.at)) })
	r := editRun{q, base, make([]uint32, len(all))}
	for i, k := range all {
		r.order[i] = k.at
	}
	return r
}

// editIndex orders a class of the journal by key. Readers build it, so writes do not pay for it, and
// it is not replicated.
//
// The edits are numbered as they arrive. The queue is split into parts whose sizes are powers of
// runFanout and whose first numbers are multiples of their sizes. There are thus few parts, and
// only the small ones at both ends change often.
type editIndex struct {
	mu    sync.Mutex
	parts []*editPart // of the last view; the slice is never modified
}

// editPart is the edits with the numbers [first, first+size).
type editPart struct {
	first, size int

	scanned atomic.Int64 // edits that searches have passed
	sorting sync.Once
	order   atomic.Pointer[[]uint32] // nil until it is sorted
}

const (
	runFanout = 8
	// scansPerSort is how often a part is scanned before it is sorted, which costs about as much.
	scansPerSort = 8
)

// split returns the parts of a view, from the oldest to the newest.
func (x *editIndex) split(q *editQueue) (parts []*editPart) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for at := 0; at < q.len; {
		first, size := q.evicted+at, queueBlock
		for first%(size*runFanout) == 0 && at+size*runFanout <= q.len {
			size *= runFanout
		}
		size = min(size-first%queueBlock, q.len-at)
		if i := slices.IndexFunc(x.parts, func(p *editPart) bool { return p.first == first && p.size == size }); i >= 0 {
			parts = append(parts, x.parts[i])
		} else {
			parts = append(parts, &editPart{first: first, size: size})
		}
		at += size
	}
	x.parts = parts
	return parts
}

// run returns the part as a run of a view, and sorts it if necessary.
func (p *editPart) run(q *editQueue) editRun {
	at := p.first - q.evicted
	p.sorting.Do(func() {
		p.order.Store(new(sortEdits(&q.queue, at, descending(at, at+p.size), func(*edit) bool { return true }).order))
	})
	return editRun{&q.queue, at, *p.order.Load()}
}

// runs returns sorted runs that hold all edits of a view after a revision.
func (x *editIndex) runs(q *editQueue, after uint64) (runs []editRun) {
	for _, p := range x.split(q) {
		if q.at(p.first-q.evicted+p.size-1).revision > after {
			runs = append(runs, p.run(q))
		}
	}
	return runs
}

// search yields descending positions in [from, to) of a view, among which are all those of a range's
// edits. If maySort is set, it sorts the parts that are read often, so that it can skip the others.
func (x *editIndex) search(q *editQueue, r Range, from, to int, maySort bool) iter.Seq[int] {
	return func(yield func(int) bool) {
		if from >= to {
			return
		}
		for _, p := range slices.Backward(x.split(q)) {
			at := p.first - q.evicted
			low, high := max(from, at), min(to, at+p.size)
			if low >= high {
				continue
			}
			for i := range p.search(q, r, low, high) {
				if !yield(i) {
					return
				}
			}
			if p.scanned.Add(int64(high-low)) >= int64(p.size)*scansPerSort && maySort {
				p.run(q)
			}
		}
	}
}

// search is [editIndex.search] within the part.
func (p *editPart) search(q *editQueue, r Range, from, to int) iter.Seq[int] {
	if p.order.Load() == nil {
		return descending(from, to)
	}
	run := p.run(q)
	if run.order = run.order[run.below(r.From):]; r.To != "" {
		run.order = run.order[:run.below(r.To)]
	}
	if len(run.order)*scanPerStep > to-from {
		return descending(from, to)
	}
	var found []int
	for _, offset := range run.order {
		if i := run.base + int(offset); from <= i && i < to {
			found = append(found, i)
		}
	}
	slices.Sort(found)
	slices.Reverse(found)
	return slices.Values(found)
}

// editMerge reads runs in key order. For each key, it yields each run's first edit after a revision.
type editMerge struct {
	after uint64
	runs  editHeap
}

// add adds the part of a run from a key on.
func (m *editMerge) add(r editRun, from string) {
	r.order = r.order[r.below(from):]
	if len(r.order) > 0 {
		heap.Push(&m.runs, r)
	}
}

// key returns the next key, or "" at the end.
func (m *editMerge) key() string {
	if len(m.runs) == 0 {
		return ""
	}
	return m.runs[0].at(0).key()
}

// take visits the edits of a key that is not after the next one, and moves past them.
func (m *editMerge) take(key string, visit func(*edit)) {
	for m.key() == key {
		r, end := &m.runs[0], 1
		for end < len(r.order) && r.at(end).key() == key {
			end *= 2
		}
		end = sort.Search(min(end, len(r.order)), func(i int) bool { return r.at(i).key() != key })
		if i := sort.Search(end, func(i int) bool { return r.at(i).revision > m.after }); i < end {
			visit(r.at(i))
		}
		if r.order = r.order[end:]; len(r.order) > 0 {
			heap.Fix(&m.runs, 0)
		} else {
			heap.Pop(&m.runs)
		}
	}
}

// editHeap is a heap of runs that are not empty, by their first keys.
type editHeap []editRun

func (h editHeap) Len() int           { return len(h) }
func (h editHeap) Less(i, j int) bool { return h[i].at(0).key() < h[j].at(0).key() }
func (h editHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *editHeap) Push(r any)        { *h = append(*h, r.(editRun)) }

func (h *editHeap) Pop() any {
	*h = (*h)[:len(*h)-1]
	return nil
}
