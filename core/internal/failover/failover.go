// Package failover lets requests that found no leader wait for the next one, so that clients do not
// notice a quick election.
package failover

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/node"
)

const (
	// maxWait is how long a request waits for a leader.
	maxWait = 500 * time.Millisecond
	// electionWait replaces it once a majority is seen to be electing one. It ends before the Go client
	// gives up on an attempt, whose outcome would then be unknown.
	electionWait = 2500 * time.Millisecond
	// minWait is how long it still waits if its first attempt has used up that time. A leader that was
	// paused needs a moment to hear from its successor.
	minWait = 200 * time.Millisecond
	// maxUnreachable is how long requests wait for a known leader to be replaced, from the first that
	// failed. By then the node would have timed out, so the leader is probably alive.
	maxUnreachable = 2 * maxWait
	// retryInterval is for failures that end without a change of the leader: a connection was reset, or
	// a new leader has yet to apply its first entry.
	retryInterval = 10 * time.Millisecond
)

// Node reports the changes of the leader.
type Node interface {
	LeaderChange() node.LeaderChange
}

// A Retrier repeats requests during an election. In a longer outage it fails them at once: their clients
// can then try another node, and one whose deadline passes still knows that nothing was changed.
// It is safe for concurrent use.
type Retrier struct {
	Node     Node
	Electing func() bool // reports whether a majority is electing a leader

	failing atomic.Pointer[time.Time] // since when; nil if the last request reached a leader
}

// Do calls try, and calls it again while it asks for that and a leader may soon serve it. A patient request
// also waits through a longer outage. Do returns the last error, also if ctx ends.
func (r *Retrier) Do(ctx context.Context, patient bool, try func() (again bool, err error)) error {
	began, wait := time.Now(), maxWait
	var failed time.Time // first
	for {
		before := r.Node.LeaderChange()
		again, err := try()
		if !again {
			if !patient && r.failing.Load() != nil {
				r.failing.Store(nil)
			}
			return err
		}
		if failed.IsZero() {
			failed = time.Now()
		}
		if r.Electing() {
			wait = electionWait
		}
		if now := r.Node.LeaderChange(); now.Next == before.Next || now.Leader == "" {
			left := retryInterval
			if !patient {
				left = min(max(wait-time.Since(began), minWait-time.Since(failed)), r.patience(now, wait))
			}
			if left <= 0 {
				return err
			}
			await.SleepOrWake(ctx, min(left, retryInterval), now.Next)
		}
		if ctx.Err() != nil {
			return err
		}
	}
}

// patience records a failure, and returns how much longer the outage counts as an election.
func (r *Retrier) patience(c node.LeaderChange, wait time.Duration) time.Duration {
	if c.Leader == "" {
		return wait - time.Since(c.At)
	}
	since := r.failing.Load()
	if since == nil || since.Before(c.At) {
		since = new(time.Now())
		r.failing.Store(since)
	}
	return max(wait, maxUnreachable) - time.Since(*since)
}
