package leaderlink

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// A lane is one of the streams to the leader.
type lane int

const (
	mainLane lane = iota
	bulkLane      // opened only when a group of keys floods the link
)

const (
	// A group overflows into the bulk lane while it has more than bulkFrom bytes in flight. Each
	// operation counts operationBytes more than its size.
	bulkFrom       = 128 << 10
	operationBytes = 256

	// maxBulkWait is how long the bulk lane may delay operations before it sheds load. The leader sheds
	// sooner, but cannot see what has not reached it.
	maxBulkWait = time.Second
	// slowFor is how long it then keeps the queue short. Otherwise each flood would fill it anew.
	slowFor = 2 * maxBulkWait
)

var groupSeed = maphash.MakeSeed()

// DoInGroup is [Link.Do] for an operation on a group of keys, which may have any name. A group with much
// in flight gets a second stream, so that other operations do not wait behind it. If that is overloaded,
// the error is [node.ErrBusy], and nothing was sent.
func (l *Link) DoInGroup(ctx context.Context, leader node.Peer, o *mux.Operation, group string) (*mux.Result, error) {
	load, size := &l.load[maphash.String(groupSeed, group)%uint64(len(l.load))], int64(operationBytes+len(o.Body))
	defer load.Add(-size)
	if load.Add(size)-size <= bulkFrom || group == fsm.NodeLeaseGroup {
		return l.do(ctx, leader, o, mainLane)
	}
	began := time.Now()
	if !l.bulk.admit(size, began) {
		return nil, node.ErrBusy
	}
	result, err := l.do(ctx, leader, o, bulkLane)
	l.bulk.finish(size, began, err == nil)
	return result, err
}

// bulkQueue measures the operations in the bulk lane.
type bulkQueue struct {
	mu       sync.Mutex
	bytes    int64     // in flight
	head     time.Time // when the oldest of them began, if they are answered in order
	slow     time.Time // when it was last too old, or too long since
	answered [2]int64  // bytes, in the current and the previous half of maxBulkWait
	since    time.Time // when the current half began
}

// admit counts an operation, unless the queue was too old, and is longer than what was recently answered.
func (q *bulkQueue) admit(size int64, now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if now.Sub(q.since) >= maxBulkWait/2 {
		q.answered, q.since = [2]int64{0, q.answered[0]}, now
	}
	if q.bytes == 0 {
		q.head = now
	}
	if now.Sub(q.head) > maxBulkWait {
		q.slow = now
	}
	if now.Sub(q.slow) < slowFor && q.bytes > q.answered[0]+q.answered[1] {
		q.slow = now
		return false
	}
	q.bytes += size
	return true
}

func (q *bulkQueue) finish(size int64, began time.Time, answered bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes -= size; began.After(q.head) {
		q.head = began
	}
	if answered {
		q.answered[0] += size
	}
}
