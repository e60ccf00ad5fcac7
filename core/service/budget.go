package service

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// SmallBody is the size up to which bodies are not accounted for. The connection limit bounds
	// their total.
	SmallBody = 4 << 10
	// MaxBody bounds a body regardless of the settings. Its values become one log entry, and
	// raft-wal accepts entries of up to 64 MiB.
	MaxBody = 48 << 20
	// AnswerCopies is how often an answer is in memory on its way into a stream.
	AnswerCopies = 3
	// MemoryWait is how long a request waits for memory.
	MemoryWait = 500 * time.Millisecond
)

// A Budget bounds the total size of the requests and responses that all APIs have in flight. A body that
// does not fit is not read.
type Budget struct {
	Limit int64 // in bytes
	Free  *semaphore.Weighted
}

func newBudget(limit int64) Budget {
	limit = max(cmp.Or(limit, 128<<20), MaxBody) // otherwise the largest body would never fit
	return Budget{limit, semaphore.NewWeighted(limit)}
}

// Budget returns the node's budget of memory.
func (s *Service) Budget() Budget { return s.budget }

// Reserve counts n bytes until ctx is done. It waits briefly for them, and reports whether it succeeded.
func (b Budget) Reserve(ctx context.Context, n int) bool {
	if n <= SmallBody {
		return true
	}
	size := min(int64(n), b.Limit)
	waiting, cancel := context.WithTimeout(ctx, MemoryWait)
	defer cancel()
	if b.Free.Acquire(waiting, size) != nil {
		return false
	}
	context.AfterFunc(ctx, func() { b.Free.Release(size) })
	return true
}

// TryReserve is like [Budget.Reserve], but does not wait.
func (b Budget) TryReserve(ctx context.Context, n int) bool {
	taken, ok := b.TryTake(n)
	if taken > 0 {
		context.AfterFunc(ctx, func() { b.Free.Release(taken) })
	}
	return ok
}

// TryTake counts n bytes if they are free now. The caller must release what it returns.
func (b Budget) TryTake(n int) (taken int64, ok bool) {
	switch {
	case n <= SmallBody:
		return 0, true
	case b.Free.TryAcquire(int64(n)):
		return int64(n), true
	}
	return 0, false
}
