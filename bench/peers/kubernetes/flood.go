package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/core/tick"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// floodBenchmark measures other writes while one prefix sends five times the capacity. Slow links
// set the capacity, since this machine also has to generate the load.
type floodBenchmark struct{}

const (
	floodValue  = 10_000
	floodLink   = 2_000_000 // bytes a second
	floodWarmUp = 5 * time.Second
	floodTime   = 15 * time.Second
	otherRate   = 40 // writes a second
)

func (floodBenchmark) register(*flag.FlagSet, *plan) {}

func (floodBenchmark) measure(ctx context.Context, s store) ([]result, error) {
	if s.tls {
		return nil, errors.New("a flood is measured only with -tls=off")
	}
	atLeader, err := measureFlood(ctx, s, false)
	if err != nil {
		return nil, err
	}
	atFollower, err := measureFlood(ctx, s, true)
	return []result{
		{"Flood/at=leader", "a flood at the leader", atLeader},
		{"Flood/at=follower", "a flood through a follower", atFollower},
	}, err
}

// measureFlood sends all writes to one member. Those to a follower also cross its link to the leader.
func measureFlood(ctx context.Context, s store, atFollower bool) (figures []figure, err error) {
	s.linked = true
	err = s.with(ctx, func(c *cluster) error {
		target, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		if atFollower {
			target = (target + 1) % len(c.Nodes)
		}
		// keyval's leader dials its followers, and etcd's followers dial their leader, so all links are slow.
		for _, l := range c.links {
			l.Set(slowlink.Config{BytesPerSecond: floodLink})
		}
		// Kubernetes' API server has a connection for each resource.
		flooder, floodErr := c.connect(c.Nodes[target].Endpoint())
		other, otherErr := c.connect(c.Nodes[target].Endpoint())
		if err := errors.Join(floodErr, otherErr); err != nil {
			return err
		}
		const capacity = floodLink / floodValue
		var flood, others outcomes
		var writing sync.WaitGroup
		writing.Go(func() { flood.offer(ctx, flooder, 5*capacity, floodValue, "/registry/example.com/reports/") })
		others.offer(ctx, other, otherRate, 500, "/registry/leases/kube-node-lease/", "/registry/pods/default/")
		writing.Wait()
		figures = []figure{
			{100 * float64(others.failed.Load()) / float64(others.sent.Load()), "%-others-failed", "other writes that failed, %"},
			{ms(others.took.percentile(99)), "others-p99-ms", "p99 of the other writes, ms"},
			{ms(flood.took.percentile(99)), "flood-p99-ms", "p99 of the flood's accepted writes, ms"},
			{100 * float64(flood.sent.Load()-flood.failed.Load()) / floodTime.Seconds() / capacity, "%-of-capacity", "the flood's accepted writes, % of the capacity"},
		}
		return ctx.Err()
	})
	return figures, err
}

// outcomes counts the writes after the warm-up. Took has those that succeeded.
type outcomes struct {
	sent, failed atomic.Int64
	took         latencies
}

// offer writes values of a size to the prefixes in turn, at random times with a mean rate. No write waits
// for the response to another.
func (o *outcomes) offer(ctx context.Context, client *clientv3.Client, rate, size int, prefixes ...string) {
	random := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // which never fails
	const lasts = floodWarmUp + floodTime
	times := make([]time.Duration, rate*int(lasts/time.Second))
	for i := range times {
		times[i] = rand.N(lasts)
	}
	slices.Sort(times)
	value, start := string(random), time.Now()
	var writing sync.WaitGroup
	defer writing.Wait()
	for i, at := range times {
		if !tick.Sleep(ctx, at-time.Since(start)) {
			return
		}
		writing.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, requestTimeout)
			defer cancel()
			began := time.Now()
			_, err := client.Put(ctx, fmt.Sprint(prefixes[i%len(prefixes)], i), value)
			if at < floodWarmUp {
				return
			}
			if o.sent.Add(1); err != nil {
				o.failed.Add(1)
			} else {
				o.took.add(time.Since(began))
			}
		})
	}
}
