package httpapi

import (
	"context"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

const (
	// rightsPatience is how long a request waits for rights that may have been given.
	rightsPatience = 2 * time.Second
	// rightsPause is between two looks, which take the nodes a round trip. Strangers could
	// have them do nothing else.
	rightsPause = 5 * time.Millisecond
)

// newRights has this node catch up with what the cluster has decided of users and rights. Those
// who ask at the same time share a look.
type newRights struct {
	behind *background
	look   func(ctx context.Context, o node.ReadOptions) (time.Duration, error)

	mu   sync.Mutex
	next chan struct{} // closed behind the look that has not begun yet; nil if nobody waits
	last time.Time     // when one began
}

// await returns behind a look that begins after the call, or when ctx ends.
func (n *newRights) await(ctx context.Context) {
	n.mu.Lock()
	done := n.next
	if done == nil {
		done = make(chan struct{})
		n.next = done
		n.behind.after(rightsPause-time.Since(n.last), func(ctx context.Context) {
			defer close(done)
			n.mu.Lock()
			n.next, n.last = nil, time.Now()
			n.mu.Unlock()
			ctx, cancel := context.WithTimeout(ctx, rightsPatience)
			defer cancel()
			_, _ = n.look(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}) // the rules tell whether it has helped
		})
	}
	n.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-n.behind.ctx.Done():
	}
}

// learnRights says whether the rules are others, once this node has caught up, than those by which
// it judged. They may have changed before it was called.
func (h *Handler) learnRights(ctx context.Context, judged uint64) bool {
	if h.rules().Changes() != judged {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, rightsPatience)
	defer cancel()
	h.newRights.await(ctx)
	return h.rules().Changes() != judged
}

// knowsCurrent is a node that can tell whether its rules may be outdated.
type knowsCurrent interface {
	CaughtUp() bool
	CheckAccessCurrent() error
}

// alwaysCurrent stands in for a node that cannot.
type alwaysCurrent struct{}

func (alwaysCurrent) CaughtUp() bool            { return true }
func (alwaysCurrent) CheckAccessCurrent() error { return nil }

// awaitRules returns once this node's rules are recent enough to act on. After a restart or a
// partition they may still have a revoked token, or not yet say that access is enforced. The
// leader cannot make up for that: it is told a user, not a token. The error is
// [node.ErrNotCaughtUp] or wraps [node.ErrTooStale].
func (h *Handler) awaitRules(ctx context.Context) error {
	outdated := h.current.CheckAccessCurrent()
	if outdated == nil {
		return nil
	}
	if leader, known := h.node.Leader(); known && leader.ID != h.node.ID() && !h.rules().Enforced() {
		return nil // this node vouches for no user, so the leader decides
	}
	if _, err := h.leader.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		return outdated
	}
	return nil
}
