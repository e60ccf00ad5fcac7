package fsm

import (
	"cmp"
	"container/heap"
	"slices"
	"sort"
	"sync"
)

// editRun is some edits of one class, in the order of their keys and then of their revisions.
type editRun struct {
	queue *queue[edit] // a view
	base  int
	order []uint32 // positions in the queue, from base
}

func (r *editRun) at(i int) *edit { return r.queue.at(r.base + int(r.order[i])) }

// sortEdits returns the run of the selected edits in [from, to).
func sortEdits(q *queue[edit], from, to int, selected func(*edit) bool) editRun {
	type keyed struct {
		key string
		at  uint32
	}
	var all []keyed
	for i := from; i < to; i++ {
		if e := q.at(i); selected(e) {
			all = append(all, keyed{e.key(), uint32(i - from)}) //nolint:gosec // the budget allows far fewer edits
		}
	}
	slices.SortFunc(all, func(a, b keyed) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.at, b.at)) })
	r := editRun{q, from, make([]uint32, len(all))}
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
	mu     sync.Mutex
	orders map[editPart][]uint32
}

// editPart is the edits with the numbers [first, first+size).
type editPart struct{ first, size int }

const runFanout = 8

// runs returns sorted runs that hold all edits of a view after a revision.
func (x *editIndex) runs(q *editQueue, after uint64) (runs []editRun) {
	x.mu.Lock()
	defer x.mu.Unlock()
	orders := map[editPart][]uint32{}
	for at := 0; at < q.len; {
		p := editPart{q.evicted + at, queueBlock}
		for p.first%(p.size*runFanout) == 0 && at+p.size*runFanout <= q.len {
			p.size *= runFanout
		}
		p.size = min(p.size-p.first%queueBlock, q.len-at)
		order := x.orders[p]
		if q.at(at+p.size-1).revision > after {
			if order == nil {
				order = sortEdits(&q.queue, at, at+p.size, func(*edit) bool { return true }).order
			}
			runs = append(runs, editRun{&q.queue, at, order})
		}
		orders[p] = order
		at += p.size
	}
	x.orders = orders
	return runs
}

// editMerge reads runs in key order. For each key, it yields each run's first edit after a revision.
type editMerge struct {
	after uint64
	runs  editHeap
}

// add adds the part of a run from a key on.
func (m *editMerge) add(r editRun, from string) {
	r.order = r.order[sort.Search(len(r.order), func(i int) bool { return r.at(i).key() >= from }):]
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
