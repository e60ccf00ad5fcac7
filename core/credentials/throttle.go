package credentials

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A limit is the size and refill rate of a token bucket. A password takes a token before it is
// checked, and only a correct one returns it at once.
type limit struct {
	burst int
	every time.Duration
}

// The limits on wrong passwords. SECURITY.md states them. Behind one guessing client a password
// waits two turns of perPair, which must fit into the 7 s of a call of etcd's API and the 6 s of
// the Go client's second try.
var (
	perPair    = limit{burst: 5, every: 3 * time.Second}  // one name from one address
	perAddress = limit{burst: 30, every: 2 * time.Second} // all names from one address
	perName    = limit{burst: 30, every: 2 * time.Second} // one name from all addresses
)

const (
	// maxWait is how long a password may wait in all queues together.
	maxWait = 20 * time.Second

	// A bucket is suspect once it has more than suspectAbove failures on record. It forgets one
	// every forgetEvery, and records at most maxRecorded.
	suspectAbove = 4
	maxRecorded  = 10
	forgetEvery  = 3 * time.Minute

	// maxBuckets bounds the memory of each limit.
	maxBuckets = 10_000

	hashingSlots = 2
	hashingQueue = 256
)

// errBusy reports that the queue for hashing is full, or too slow.
var errBusy = fmt.Errorf("too many passwords are waiting to be checked: %w", context.DeadlineExceeded)

// A queue is a semaphore that serves waiters in order of arrival, suspects last.
//
// Attempts wait instead of being refused. If they were refused, a client that retries in a loop
// would take every token, and one that obeys Retry-After would get none.
type queue struct {
	capacity int // of waiters

	mu      sync.Mutex
	free    int
	waiters []*waiter // empty while free > 0
}

type waiter struct {
	suspect bool
	granted chan bool
}

// acquire takes a token. It reports false if the queue is full or ctx ends first.
func (q *queue) acquire(ctx context.Context, suspect bool) bool {
	w := &waiter{suspect: suspect, granted: make(chan bool, 1)}
	q.enqueue(w)
	select {
	case ok := <-w.granted:
		return ok
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if at := slices.Index(q.waiters, w); at >= 0 {
		q.waiters = slices.Delete(q.waiters, at, at+1)
		return false
	}
	return <-w.granted
}

func (q *queue) enqueue(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free > 0 {
		q.free--
		w.granted <- true
		return
	}
	at := len(q.waiters)
	for !w.suspect && at > 0 && q.waiters[at-1].suspect {
		at--
	}
	if q.waiters = slices.Insert(q.waiters, at, w); len(q.waiters) > q.capacity {
		q.waiters[q.capacity].granted <- false
		q.waiters = slices.Delete(q.waiters, q.capacity, q.capacity+1)
	}
}

// release returns a token.
func (q *queue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiters) == 0 {
		q.free++
		return
	}
	q.waiters[0].granted <- true
	q.waiters = slices.Delete(q.waiters, 0, 1)
}

func (q *queue) hasToken() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.free > 0
}

// A bucket is a queue whose spent tokens come back one at a time.
type bucket struct {
	queue
	limiter *limiter

	// Guarded by limiter.mu.
	spent  int
	refill *time.Timer // runs while spent > 0
	clean  time.Time   // when all failures are forgotten
}

// take waits for a token, which the caller must pass to settle.
func (b *bucket) take(ctx context.Context, suspect bool) error {
	if !b.acquire(ctx, suspect) {
		return &ThrottledError{After: b.limiter.every}
	}
	return nil
}

// settle returns the token of a correct password, and spends that of any other attempt.
func (b *bucket) settle(correct bool) {
	if correct {
		b.release()
		return
	}
	b.limiter.mu.Lock()
	defer b.limiter.mu.Unlock()
	recorded := max(0, time.Until(b.clean))
	b.clean = time.Now().Add(min(recorded+forgetEvery, maxRecorded*forgetEvery))
	if b.spent++; b.spent == 1 {
		b.refill = time.AfterFunc(b.limiter.every, b.refillOne)
	}
}

func (b *bucket) refillOne() {
	b.limiter.mu.Lock()
	defer b.limiter.mu.Unlock()
	if b.spent--; b.spent > 0 {
		b.refill.Reset(b.limiter.every)
	}
	b.release()
}

func (b *bucket) suspect() bool {
	b.limiter.mu.Lock()
	defer b.limiter.mu.Unlock()
	return time.Until(b.clean) > suspectAbove*forgetEvery
}

// A limiter has a bucket for each key. Keys are hashes, since clients choose the length of names.
type limiter struct {
	limit

	mu      sync.Mutex
	buckets map[uint64]*bucket
}

func newLimiter(l limit) *limiter { return &limiter{limit: l, buckets: map[uint64]*bucket{}} }

// hasToken reports whether an attempt with the key would not have to wait.
func (l *limiter) hasToken(key uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.buckets[key]
	return b == nil || b.hasToken()
}

func (l *limiter) bucket(key uint64) *bucket {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.buckets[key]
	if b == nil {
		if len(l.buckets) >= maxBuckets {
			l.evict()
		}
		b = &bucket{capacity: int(maxWait / l.every), free: l.burst, limiter: l}
		l.buckets[key] = b
	}
	return b
}

// evict drops the bucket with the fewest failures in a random sample, so that a flood of new keys
// does not clear the record of a client that guesses.
func (l *limiter) evict() {
	const sample = 16
	var key uint64
	var victim *bucket
	seen := 0
	for k, b := range l.buckets {
		if victim == nil || b.clean.Before(victim.clean) {
			key, victim = k, b
		}
		if seen++; seen == sample {
			break
		}
	}
	if victim.refill != nil {
		victim.refill.Stop()
	}
	delete(l.buckets, key)
}
