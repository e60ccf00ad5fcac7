package leaderlink

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/kubernetes"
	"github.com/forkbikash/keyval/core/node"
)

// A lane is one of the streams to the leader.
type lane int

const (
	mainLane lane = iota
	bulkLane      // for large writes, and for a group of keys that floods the link
)

const (
	// A group has at most bulkFrom bytes in the main lane, and is not shed before it has that much in
	// flight. Each operation counts operationBytes more than its size.
	bulkFrom       = 128 << 10
	operationBytes = 256

	// maxBulkWait is how long the bulk lane may delay operations before it sheds load. The leader sheds
	// sooner, but cannot see what has not reached it.
	maxBulkWait = time.Second
	// slowFor is how long it then keeps the queue short. Otherwise each flood would fill it anew.
	slowFor = 2 * maxBulkWait
)

var groupSeed = maphash.MakeSeed()

type groupKey struct{}

// WithGroup returns the context for forwarding a write to a group of keys (see [fsm.GroupOf]). Large
// writes and those of a group with much in flight use a second stream, so that other operations do not
// wait behind them. If that is overloaded, [Link.Do] refuses such a group with [node.ErrBusy].
func WithGroup(ctx context.Context, group string) context.Context {
	return context.WithValue(ctx, groupKey{}, group)
}

// groupLoads counts the bytes that each group has in flight, in a count-min sketch.
type groupLoads [2][1024]atomic.Int64

// add returns the group's previous count, or more if it shares both of its cells with other groups.
func (g *groupLoads) add(hash uint64, bytes int64) int64 {
	const size = uint64(len(g[0]))
	return min(g[0][hash%size].Add(bytes), g[1][hash/size%size].Add(bytes)) - bytes
}

// A load is what a write adds to its group and its lane. The zero value is none, in the main lane.
type load struct {
	hash  uint64 // of the group
	size  int64
	lane  lane
	began time.Time // only in the bulk lane
}

// admit counts a write to a group, and chooses its lane. The caller must release the load.
func (l *Link) admit(o *mux.Operation, group string) (load, error) {
	w := load{hash: maphash.String(groupSeed, group), size: int64(operationBytes + len(o.Target) + len(o.Fields) + len(o.Body))}
	before := l.loads.add(w.hash, w.size)
	if before+w.size <= bulkFrom || group == kubernetes.LeasePrefix {
		return w, nil
	}
	if w.began = time.Now(); !l.bulk.admit(w.size, w.began, before > bulkFrom) {
		l.loads.add(w.hash, -w.size)
		return load{}, node.ErrBusy
	}
	w.lane = bulkLane
	return w, nil
}

func (l *Link) release(w load, answered bool) {
	if w.lane == bulkLane {
		l.bulk.finish(w.size, w.began, answered)
	}
	if w.size > 0 {
		l.loads.add(w.hash, -w.size)
	}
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

// admit counts an operation. It refuses a sheddable one if the queue was too old, and is longer than what
// was recently answered.
func (q *bulkQueue) admit(size int64, now time.Time, sheddable bool) bool {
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
	if sheddable && now.Sub(q.slow) < slowFor && q.bytes > q.answered[0]+q.answered[1] {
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
