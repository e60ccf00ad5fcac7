package main

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/load"
)

// A Pair is a client of the leader and one of a follower, with a connection each.
// Revisions are those of the store.
type Pair interface {
	// Put writes at the leader.
	Put(ctx context.Context, key string, value []byte) (revision uint64, err error)
	// Get reads at the follower and returns the key's modification revision.
	Get(ctx context.Context, key string, level Level) (revision uint64, err error)
	// Watch watches the key at the follower and yields the revisions that write it,
	// starting at from.
	Watch(ctx context.Context, key string, from uint64) iter.Seq2[uint64, error]
	Close() error
}

// These operations measure how soon a write is visible at a follower. Reads are repeated
// until they show the write, and are timed from the leader's response. A watch event may
// arrive before that response, so it is timed from when the write was sent.
const (
	shownStale        = "shown-" + string(Stale)
	shownLinearizable = "shown-" + string(Linearizable)
	shownWatch        = "shown-watch"
)

func shownOps() []string { return []string{shownStale, shownLinearizable, shownWatch} }

func (c Case) isShown() bool { return slices.Contains(shownOps(), c.Op) }

// longestRest is the longest pause before a write. The pause isolates each write, so that
// no following write tells the follower about the commit.
const longestRest = 10 * time.Millisecond

// measureShown writes for d, and waits after each write until the follower shows it.
func (c Case) measureShown(ctx context.Context, on Cluster, d time.Duration) (m Measurement, err error) {
	ctx, cancel := context.WithTimeout(ctx, d+startTimeout)
	defer cancel()
	pair, err := on.Pair(ctx)
	if err != nil {
		return m, err
	}
	defer pair.Close() //nolint:errcheck // no request is pending
	value := make([]byte, valueSize)
	revision, err := pair.Put(ctx, c.Op, value)
	if err != nil {
		return m, err
	}
	await, stop := c.follower(ctx, pair, revision, &m.AtOnce)
	defer stop()
	if err := await(revision); err != nil { // establishes the connection
		return m, err
	}
	var delays []time.Duration
	m.AtOnce = 0
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(rand.N(longestRest))
		from := time.Now()
		if revision, err = pair.Put(ctx, c.Op, value); err != nil {
			return m, err
		}
		if c.Op != shownWatch {
			from = time.Now()
		}
		if err := await(revision); err != nil {
			return m, err
		}
		delays = append(delays, time.Since(from))
	}
	m.Case, m.Reads = c, latency(delays)
	return m, nil
}

// follower returns a function that waits until the follower shows a revision, starting at
// from, and a stop function that the caller must call. It counts in atOnce the revisions
// that were visible to the first read.
func (c Case) follower(ctx context.Context, pair Pair, from uint64, atOnce *int) (await func(revision uint64) error, stop func()) {
	if c.Op == shownWatch {
		next, stop := iter.Pull2(pair.Watch(ctx, c.Op, from))
		return func(revision uint64) error {
			got, err, _ := next()
			if err == nil && got != revision {
				err = fmt.Errorf("the watch delivered revision %d, want %d", got, revision)
			}
			return err
		}, stop
	}
	level := Stale
	if c.Op == shownLinearizable {
		level = Linearizable
	}
	return func(revision uint64) error {
		for reads := 1; ; reads++ {
			got, err := pair.Get(ctx, c.Op, level)
			if err == nil && got < revision {
				continue
			}
			if reads == 1 {
				*atOnce++
			}
			return err
		}
	}, func() {}
}

// latency summarizes the durations of operations.
func latency(all []time.Duration) load.Latency {
	if len(all) == 0 {
		return load.Latency{}
	}
	slices.Sort(all)
	at := func(percent int) time.Duration { return all[(len(all)-1)*percent/100] }
	return load.Latency{Count: int64(len(all)), P50: at(50), P90: at(90), P99: at(99), Max: at(100)}
}
