// Package tick aligns periodic work, so that an idle process wakes once for all of it. A wakeup
// costs more CPU time than most checks that follow it.
//
// Ticks fall on multiples of their period, so periods should be multiples of one another. Nodes
// with synchronized clocks tick together: do not use this package for work that needs jitter.
package tick

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/core/internal/await"
)

// Until returns the time until the next tick, which is positive and at most period.
func Until(period time.Duration) time.Duration {
	now := time.Now()
	return period - now.Sub(now.Truncate(period)) //nolint:forbidigo // a jump of the clock only shortens one wait
}

// Wait waits for the next tick. It returns false if ctx is done first.
func Wait(ctx context.Context, period time.Duration) bool { return Sleep(ctx, Until(period)) }

// Sleep waits for d, regardless of ticks. It returns false if ctx has ended, and then does not wait.
func Sleep(ctx context.Context, d time.Duration) bool {
	return await.SleepOrWake(ctx, d, nil) && ctx.Err() == nil
}
