package fsm

import (
	"slices"
	"sort"

	"github.com/forkbikash/keyval/core/internal/invariants"
)

const queueBlock = 64

// queue is a FIFO queue whose elements are never modified, so that a view of it can be read without
// the lock. The zero value is empty.
type queue[T any] struct {
	blocks []*[queueBlock]T
	first  int // position of the first element in the first block
	len    int
}

func (q *queue[T]) at(i int) *T {
	invariants.Step()
	i += q.first
	return &q.blocks[i/queueBlock][i%queueBlock]
}

func (q *queue[T]) push(v T) {
	if q.first+q.len == len(q.blocks)*queueBlock {
		q.blocks = append(q.blocks, new([queueBlock]T))
	}
	*q.at(q.len) = v
	q.len++
}

// pop removes the first element. Its memory is freed with its block, or by release.
func (q *queue[T]) pop() {
	q.len--
	if q.first++; q.first == queueBlock {
		q.blocks[0] = nil // or the backing array would keep it alive
		q.blocks, q.first = q.blocks[1:], 0
	}
}

// release frees the elements that were popped. It copies their block, which views may share.
func (q *queue[T]) release() {
	if q.first > 0 {
		block := new([queueBlock]T)
		copy(block[q.first:], q.blocks[0][q.first:])
		q.blocks[0] = block
	}
}

// search returns the position of the first element for which the monotonic predicate holds, or len.
func (q *queue[T]) search(match func(*T) bool) int {
	return sort.Search(q.len, func(i int) bool { return match(q.at(i)) })
}

// viewFrom is like view, but begins at a position.
func (q *queue[T]) viewFrom(i int) queue[T] {
	at := q.first + i
	return queue[T]{slices.Clone(q.blocks[at/queueBlock:]), at % queueBlock, q.len - i}
}

// view returns a read-only copy that shares the elements.
func (q *queue[T]) view() queue[T] { return q.viewFrom(0) }
