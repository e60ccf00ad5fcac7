package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"time"
)

// nodesBenchmark searches for the most nodes whose load a store carries.
type nodesBenchmark struct {
	first, most int
	percent     int
	podsPerNode int
	limit       time.Duration
	duration    time.Duration
}

func (b *nodesBenchmark) register(f *flag.FlagSet, _ *plan) {
	f.IntVar(&b.first, "first", 20_000, "number of nodes to try first")
	f.IntVar(&b.most, "most", 160_000, "largest number of nodes to try")
	f.IntVar(&b.percent, "precision", 15, "stop when a number that fails is within this `percentage` of one that passes")
	f.IntVar(&b.podsPerNode, "pods-per-node", 0, "pods that are stored for each node and never change")
	f.DurationVar(&b.limit, "p99", 50*time.Millisecond, "limit of the 99th percentile of request latency")
	f.DurationVar(&b.duration, "duration", leasePeriod, "how long each number of nodes is measured")
}

func (b *nodesBenchmark) measure(ctx context.Context, s store) ([]result, error) {
	passed := map[int]trial{}
	nodes, err := search(b.first, b.most, b.percent, func(nodes int) (bool, error) {
		t, err := b.try(ctx, s, nodes)
		if t.failure == nil {
			passed[nodes] = t
		}
		return t.failure == nil, err
	})
	label := fmt.Sprintf("p99 below %g ms", ms(b.limit))
	if nodes == b.most {
		fmt.Fprintf(os.Stderr, "  %s carries the largest number tried: raise -most to find its limit\n", s)
	}
	t := passed[nodes]
	return []result{{"Nodes", label, []figure{
		{float64(nodes), "nodes", "nodes"},
		{t.perSecond, "requests/s", "requests/s"},
		{t.cpu, "CPU-ms/s", "CPU, ms/s"},
		{t.peakMB, "peak-MB", "peak memory of a member, MB"},
		{ms(t.p99), "p99-ms", ""},
		{ms(t.watchP99), "watch-p99-ms", ""},
	}}}, err
}

// try measures a number of nodes on a new cluster. It repeats a failed trial once, so that
// a single stall of the machine does not mislead the search.
func (b *nodesBenchmark) try(ctx context.Context, s store, nodes int) (t trial, err error) {
	err = s.with(ctx, func(c *cluster) error {
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w, err := newWorkload(ctx, c, nodes, b.podsPerNode, &watching)
		if err != nil {
			return err
		}
		w.run(ctx, min(b.duration/5, 2*time.Second), b.limit) // warm-up
		for range 2 {
			t = w.run(ctx, b.duration, b.limit)
			fmt.Fprintf(os.Stderr, "  %d nodes: %s\n", nodes, t)
			if t.failure == nil {
				break
			}
		}
		return ctx.Err()
	})
	return t, err
}

// fewestNodes ends a search in which every number fails.
const fewestNodes = 100

// search returns the largest number up to most that passes, or 0 if none does. It doubles
// or halves first until the outcome changes, and then bisects until a number that fails is
// within percent of one that passes.
func search(first, most, percent int, passes func(int) (bool, error)) (int, error) {
	good, bad := 0, 0
	for n := min(first, most); ; {
		ok, err := passes(n)
		if err != nil {
			return 0, err
		}
		if ok {
			good = n
		} else {
			bad = n
		}
		switch {
		case good == most, good == 0 && bad <= fewestNodes:
			return good, nil
		case bad == 0:
			n = min(2*good, most)
		case bad-good <= max(1, good*percent/100):
			return good, nil
		default:
			n = (good + bad) / 2
		}
	}
}
