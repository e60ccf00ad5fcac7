package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// atRate calls write at random times for d. No write waits for the response to another. Latency counts
// from when a write starts, since the timer that starts it can be later than a write takes.
func atRate(ctx context.Context, rate int, d time.Duration, write func(ctx context.Context, i int) error) (*latencies, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	took, start := new(latencies), time.Now()
	var writing sync.WaitGroup
	for i, at := range randomTimes(int(float64(rate)*d.Seconds()), d) {
		if !tick.Sleep(ctx, at-time.Since(start)) {
			break
		}
		began := time.Now()
		writing.Go(func() {
			if err := write(ctx, i); err != nil {
				fail(err)
			}
			took.add(time.Since(began))
		})
	}
	writing.Wait()
	if !tick.Sleep(ctx, d-time.Since(start)) {
		return nil, context.Cause(ctx)
	}
	return took, nil
}

// randomTimes returns n times below d, in order: a Poisson process with n arrivals.
func randomTimes(n int, d time.Duration) []time.Duration {
	times := make([]time.Duration, n)
	for i := range times {
		times[i] = rand.N(d)
	}
	slices.Sort(times)
	return times
}
