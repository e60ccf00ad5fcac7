package transporttest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/rafttransport/internal/kit"
)

// SeedEnv repeats the steps of the generated rules, whose failures print their seed. Without it, each run
// has a new seed. The scheduler still decides how concurrent steps interleave.
const SeedEnv = "KEYVAL_TRANSPORT_SEED"

// randomRules generate their steps. They come last, because a fixed rule says more about a fault
// that both find.
func randomRules() []Rule {
	return []Rule{
		{
			Name: "random", Source: "replication.go:replicate", generated: true, check: explore(false, everydayPlans),
			Description: "concurrent requests, pipelines and snapshots of up to 4,096 entries or 16 MiB arrive and stay intact, and get their own responses, also after errors, restarts and new addresses; only heartbeats reach the heartbeat handler",
			Reason:      "Raft sends to all followers at once, keeps received entries in its log, and only repeats a request that fails. So do not reuse the memory of a message, and overwrite every field of a response, whose struct Raft reuses. A snapshot may be empty, and its reader may return few bytes at a time, or the last ones with io.EOF.",
		},
		{
			Name: "random-deadline", Source: "replication.go:replicateTo", waits: true, generated: true, check: explore(false, timeoutPlans),
			Description: "an unanswered request or pipeline fails within a minute, its late response is dropped, and later requests get their own responses; a snapshot that ends early does not arrive as a whole one",
			Reason:      "Raft has no timeouts of its own, and waits for its requests when it shuts down. If a late response answered the next request, a leader would count entries that were not stored, and a candidate a vote that was not cast. Close the connection, or match responses by an id.",
		},
		{
			Name: "random-strict", Source: promised, generated: true, check: explore(true, calmPlans),
			Description: "between healthy nodes, no request fails, pipelines keep their order, and every field of a message arrives and stays intact",
			Reason:      "Each failure costs Raft a retry, and a program may keep a message or use any of its fields.",
		},
	}
}

// everydayPlans keep restarts apart, because each may cost a timeout.
func everydayPlans(r *rand.Rand) []*plan {
	plans := []*plan{newPlan(r, 3, rejected, refused).everySize(maxRequestBytes, 40)}
	for range 4 {
		plans = append(plans, newPlan(r, 3+r.IntN(2), rejected, refused, abandoned).restarts())
	}
	return plans
}

// timeoutPlans have one timeout each, so that all overlap.
func timeoutPlans(r *rand.Rand) (plans []*plan) {
	for _, o := range []op{opEntries, opPipeline, opSnapshot, opSnapshot, opHeartbeat, opVote, opPreVote, opTimeoutNow} {
		plans = append(plans, newPlan(r, 3).timeout(o, held, true), newPlan(r, 3).timeout(o, held, false))
	}
	return append(plans, newPlan(r, 3).timeout(opSnapshot, unread, true), newPlan(r, 3).timeout(opSnapshot, shortened, true))
}

// calmPlans have a small crowd, because a listener may limit the handshakes that it has in progress.
func calmPlans(r *rand.Rand) []*plan { return []*plan{newPlan(r, 3).everySize(1<<20, 12)} }

// explore runs each plan on its own cluster, and reports the first violation.
func explore(strict bool, generate func(*rand.Rand) []*plan) func(*lab) error {
	return func(l *lab) error {
		seed := uint64(rand.Uint32())
		if text := os.Getenv(SeedEnv); text != "" {
			var err error
			if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
				return uncheckedError(fmt.Sprintf("%s: got %q, want a number that a failure printed", SeedEnv, text))
			}
		}
		plans := generate(rand.New(rand.NewPCG(seed, 0)))
		ctx, cancel := context.WithTimeout(context.Background(), l.patience*19/20)
		defer cancel()
		trials := make(chan *trial, len(plans))
		own := track(func() {
			for _, p := range plans {
				t := &trial{lab: l, strict: strict, nodes: p.nodes, steps: p.steps, addresses: make([]string, p.nodes+1)}
				go func() { trials <- t.run(ctx, l.patience/3) }()
			}
		})
		for range plans {
			t := <-trials
			if t.found != nil && errors.Is(t.found.error, errHangs) {
				return fmt.Errorf("%w\n%s", t.report(seed), own.stacks())
			}
			if t.found != nil {
				cancel()
				return t.shrink().report(seed)
			}
			if ctx.Err() != nil {
				l.skip(errTooSlow)
			}
		}
		return nil
	}
}

// A trial is a run of some steps.
type trial struct {
	lab       *lab
	strict    bool
	nodes     int
	steps     []*step
	addresses []string // a later trial uses them again

	started int // steps
	found   *violation
}

// run returns a copy of t with the results.
func (t trial) run(ctx context.Context, giveUp time.Duration) *trial {
	c := &cluster{lab: t.lab, id: fmt.Sprint("cluster-", rand.Uint32()), strict: t.strict, giveUp: giveUp, addresses: slices.Clone(t.addresses)}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	defer c.cancel(nil)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer c.recoverPanic()
		c.run(t.nodes, t.steps)
	}()
	select {
	case <-ended:
	case <-c.ctx.Done():
	}
	select {
	case <-ended:
		t.addresses = c.addresses
	case <-time.After(t.lab.patience / 45): // a call waits for its timeout
		t.addresses = nil
	}
	t.started = int(c.started.Load())
	t.found, _ = errors.AsType[*violation](context.Cause(c.ctx))
	return &t
}

// shrink returns a trial with fewer steps that fails too, if it finds one in a few seconds.
func (t *trial) shrink() *trial {
	const tries, giveUp = 100, time.Second
	ctx, cancel := context.WithTimeout(context.Background(), t.lab.patience/15)
	defer cancel()
	best, next := t, *t
	fails := func(steps []*step) bool {
		if ctx.Err() != nil || next.addresses == nil {
			return false
		}
		next.steps = steps
		got := next.run(ctx, giveUp)
		if next.addresses = got.addresses; got.found != nil {
			best = got
		}
		return got.found != nil
	}
	// Most faults need only the group of the step that they hit.
	if hit := t.found.step; hit != nil {
		fails(slices.DeleteFunc(slices.Clone(t.steps), func(s *step) bool { return s.group != hit.group }))
	}
	kit.Shrink(best.steps[:best.started], tries, fails)
	return best
}

// report says what went wrong, and lists the steps that led to it.
func (t *trial) report(seed uint64) error {
	const most = 20
	where, steps := fmt.Sprintf("seed %d", seed), t.steps[:t.started]
	if s := t.found.step; s != nil {
		where += fmt.Sprintf(", step %d (%s)", s.number, s)
	}
	var list strings.Builder
	if len(steps) > most {
		fmt.Fprintf(&list, "\n  (%d earlier steps)", len(steps)-most)
		steps = steps[len(steps)-most:]
	}
	for i, s := range steps {
		when := "then"
		if i > 0 && s.group == steps[i-1].group {
			when = "meanwhile"
		}
		fmt.Fprintf(&list, "\n  %-9s %3d. %s", when, s.number, s)
	}
	return fmt.Errorf("%s: %w\nThe nodes start,%s\nRepeat the run with %s=%d.", where, t.found.error, &list, SeedEnv, seed) //nolint:revive,staticcheck // it is a report
}
