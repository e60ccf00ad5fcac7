package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/bench/peers/internal/servers"
	"github.com/forkbikash/keyval/core/tick"
)

// podsBenchmark creates large pods on one member, updates them at random, and restarts the member.
// Like an API server, it watches the pods and compacts their history.
type podsBenchmark struct {
	bin     string
	pods    int
	samples []samplePod // the same in all turns
}

const (
	podWriters = 16
	// The updates take podPeriods periods between compactions. Each has an update for every fourth pod.
	podPeriods, podsPerUpdate = 6, 4
)

func (b *podsBenchmark) register(f *flag.FlagSet, _ *plan) {
	f.StringVar(&b.bin, "kubernetes", "../../bin/tools/kubernetes/bin", "`directory` of kube-apiserver")
	f.IntVar(&b.pods, "pods", 30_000, "number of pods")
}

func (b *podsBenchmark) measure(ctx context.Context, s store) (all []result, err error) {
	if least := podWriters * podsPerUpdate; b.pods < least {
		return nil, fmt.Errorf("-pods must be at least %d", least)
	}
	s.alone = true
	if b.samples == nil {
		if b.samples, err = encodePods(ctx, s, b.bin); err != nil {
			return nil, err
		}
	}
	err = s.with(ctx, func(c *cluster) error {
		figures, err := b.measureWrites(ctx, c)
		if err != nil {
			return err
		}
		restart, err := b.measureRestart(ctx, c)
		all = []result{{fmt.Sprint("Pods/keys=", b.pods), fmt.Sprintf("%d large pods", b.pods), append(figures, restart)}}
		return err
	})
	return all, err
}

func (b *podsBenchmark) measureWrites(ctx context.Context, c *cluster) ([]figure, error) {
	client, err := c.connect()
	if err != nil {
		return nil, err
	}
	r := &resource{client: client, prefix: "/registry/pods/default/"}
	unmapped := servers.TrackUnmapped(c.Nodes[0].Process)
	defer unmapped()
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := r.watch(ctx, &watching); err != nil {
		return nil, err
	}
	pods, size := make([]object, b.pods), 0
	for i := range pods {
		pods[i].key = r.prefix + podName(i)
		size += len(b.samples[i%len(b.samples)].encoded)
	}
	put := func(i int) error {
		return r.commit(ctx, &pods[i], clientv3.OpPut(pods[i].key, b.samples[i%len(b.samples)].named(podName(i))))
	}
	random := rand.New(rand.NewPCG(1, 1)) // all turns write in the same order
	creating, err := cpuUntilIdle(ctx, c, r, func() error { return writePods(random.Perm(b.pods), put) })
	if err != nil {
		return nil, fmt.Errorf("creating pods: %w", err)
	}
	perPeriod := b.pods / podsPerUpdate
	updating, err := cpuUntilIdle(ctx, c, r, func() error {
		for period, previous := 0, r.written.Load()-1; period < podPeriods; period++ {
			if err := r.compact(ctx, previous); err != nil {
				return err
			}
			previous = r.written.Load()
			if err := writePods(random.Perm(b.pods)[:perPeriod], put); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("updating pods: %w", err)
	}
	return []figure{
		{float64(size) / 1e6, "data-MB", ""},
		{1000 * ms(creating) / float64(b.pods), "CPU-µs/create", "CPU per creation, µs"},
		{1000 * ms(updating) / float64(podPeriods*perPeriod), "CPU-µs/update", "CPU per update, µs"},
		{c.peakMB(), "peak-MB", "peak memory, MB"},
		{float64(unmapped()) / 1e6, "unmapped-MB", "the same without mapped files, MB"},
	}, nil
}

// writePods calls put for each of the pods, concurrently.
func writePods(pods []int, put func(int) error) error {
	errs := make([]error, podWriters)
	var wg sync.WaitGroup
	for w := range podWriters {
		wg.Go(func() {
			for i := w; i < len(pods) && errs[w] == nil; i += podWriters {
				errs[w] = put(pods[i])
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// compact discards the history before a revision, once the watch no longer needs it.
func (r *resource) compact(ctx context.Context, revision int64) error {
	if err := r.awaitWatch(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := r.client.Compact(ctx, revision)
	return err
}

// cpuUntilIdle returns the CPU time that writes to r cost the store. That includes the watch events,
// snapshots and compactions that outlast them.
func cpuUntilIdle(ctx context.Context, c *cluster, r *resource, write func() error) (time.Duration, error) {
	const idle = 30 // ms of CPU per second
	before := c.cpu()
	if err := write(); err != nil {
		return 0, err
	}
	if err := r.awaitWatch(ctx); err != nil {
		return 0, err
	}
	err := c.Await(ctx, "the store to be idle", 0, func(ctx context.Context) error {
		rate := c.cpuRate()
		if !tick.Sleep(ctx, time.Second) || rate() < idle {
			return ctx.Err()
		}
		return errors.New("it is still working")
	})
	return c.cpu() - before, err
}

// measureRestart kills the member, and measures the time from its start until a linearizable read
// counts all pods.
func (b *podsBenchmark) measureRestart(ctx context.Context, c *cluster) (figure, error) {
	c.KillAll()
	start := time.Now()
	if err := c.Nodes[0].Start(); err != nil {
		return figure{}, err
	}
	var count int64
	err := c.Await(ctx, "the restart", 10*time.Millisecond, func(ctx context.Context) error {
		addr := c.Nodes[0].HTTP
		conn, err := net.DialTimeout("tcp", addr, requestTimeout) // gRPC would back off for a second
		if err != nil {
			return err
		}
		_ = conn.Close()
		client, err := c.Dial(c.Endpoints())
		if err != nil {
			return err
		}
		defer client.Close() //nolint:errcheck // it was only queried
		ctx, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
		defer cancel()
		resp, err := client.Get(ctx, "/registry/pods/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil {
			count = resp.Count
		}
		return err
	})
	if err == nil && count != int64(b.pods) {
		err = fmt.Errorf("%d of %d pods are left after the restart", count, b.pods)
	}
	return figure{time.Since(start).Seconds(), "restart-s", "restart, s"}, err
}
