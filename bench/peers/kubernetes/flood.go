package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

func floodCases() []degradedCase {
	return []degradedCase{
		{"flood-leader", "a flood at the leader", floodCase{}.measure},
		{"flood-follower", "a flood through a follower", floodCase{atFollower: true}.measure},
	}
}

// A floodCase is a case of degradedBenchmark in which one prefix sends five times the capacity. Slow
// links set the capacity, since this machine also has to generate the load.
type floodCase struct {
	atFollower bool // all writes go to a follower, and so also cross the link to the leader
}

const (
	floodValue  = 10_000
	floodLink   = 2_000_000 // bytes a second
	floodWarmUp = 5 * time.Second
	floodTime   = 15 * time.Second
	otherRate   = 40 // writes a second
)

func (f floodCase) measure(ctx context.Context, s store) (figures []figure, err error) {
	s.linked = true
	err = s.with(ctx, func(c *cluster) error {
		_, leader, target, err := c.roles(ctx)
		if err != nil {
			return err
		}
		if c.setLinks(slowlink.Config{BytesPerSecond: floodLink}); !f.atFollower {
			target = leader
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
		writing.Go(func() { floodErr = flood.offer(ctx, flooder, 5*capacity, floodValue, "/registry/example.com/reports/") })
		otherErr = others.offer(ctx, other, otherRate, 500, "/registry/leases/kube-node-lease/", "/registry/pods/default/")
		writing.Wait()
		figures = []figure{
			{100 * float64(others.failed.Load()) / float64(others.sent.Load()), "%-others-failed", "other writes that failed, %"},
			{ms(others.took.percentile(99)), "others-p99-ms", "p99 of the other writes, ms"},
			{ms(flood.took.percentile(99)), "flood-p99-ms", "p99 of the flood's accepted writes, ms"},
			{100 * float64(flood.sent.Load()-flood.failed.Load()) / floodTime.Seconds() / capacity, "%-of-capacity", "the flood's accepted writes, % of the capacity"},
		}
		return errors.Join(floodErr, otherErr)
	})
	return figures, err
}

// outcomes counts the writes after the warm-up. Took has those that succeeded.
type outcomes struct {
	sent, failed atomic.Int64
	took         latencies
}

// offer writes values of a size at a rate, to the prefixes in turn.
func (o *outcomes) offer(ctx context.Context, client *clientv3.Client, rate, size int, prefixes ...string) error {
	random := make([]byte, size)
	_, _ = rand.Read(random) // which never fails
	value, start := string(random), time.Now()
	_, err := atRate(ctx, rate, floodWarmUp+floodTime, func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		began := time.Now()
		_, err := client.Put(ctx, fmt.Sprint(prefixes[i%len(prefixes)], i), value)
		if began.Sub(start) < floodWarmUp {
			return nil
		}
		if o.sent.Add(1); err != nil {
			o.failed.Add(1)
		} else {
			o.took.add(time.Since(began))
		}
		return nil
	})
	return err
}
