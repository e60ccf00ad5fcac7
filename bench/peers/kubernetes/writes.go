package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/bench/peers/etcdtool"
)

// writesBenchmark measures updates of node leases that arrive at random, with a watch open.
type writesBenchmark struct {
	rates    string
	duration time.Duration
}

func (b *writesBenchmark) register(f *flag.FlagSet, p *plan) {
	p.tls = "off"
	f.StringVar(&b.rates, "rates", "0,20,200,2000", "writes a second")
	f.DurationVar(&b.duration, "duration", 10*time.Second, "how long each rate is measured")
}

func (b *writesBenchmark) measure(ctx context.Context, s store) (all []result, err error) {
	var rates []int
	for text := range strings.SplitSeq(b.rates, ",") {
		rate, err := strconv.Atoi(text)
		if err != nil || rate < 0 {
			return nil, fmt.Errorf("-rates has %q: want a number of writes a second", text)
		}
		rates = append(rates, rate)
	}
	err = s.with(ctx, func(c *cluster) error {
		var watching sync.WaitGroup
		defer watching.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w, err := newLeaseWriter(ctx, c, &watching)
		if err != nil {
			return err
		}
		for _, rate := range rates {
			cpu := c.cpuRate()
			took, err := w.run(ctx, rate, b.duration)
			if err != nil {
				return fmt.Errorf("%d writes a second: %w", rate, err)
			}
			all = append(all, writesResult(rate, cpu(), took))
		}
		return nil
	})
	return all, err
}

func writesResult(rate int, cpu float64, took *latencies) result {
	r := result{fmt.Sprint("Writes/rate=", rate), fmt.Sprint(rate, " writes/s"), []figure{{cpu, "CPU-ms/s", "CPU, ms/s"}}}
	if rate > 0 {
		r.figures = append(r.figures,
			figure{ms(took.percentile(50)), "p50-ms", "p50, ms"},
			figure{ms(took.percentile(99)), "p99-ms", "p99, ms"})
	}
	return r
}

// A leaseWriter updates leases, never the same one twice at a time.
type leaseWriter struct {
	*resource
	idle chan *object
}

// newLeaseWriter creates the leases, opens the watch and warms up the cluster.
func newLeaseWriter(ctx context.Context, c *cluster, watching *sync.WaitGroup) (*leaseWriter, error) {
	const count = 1000
	leases, err := newResource(c, leasesName, leaseSize)
	if err != nil {
		return nil, err
	}
	objects, err := leases.preload(ctx, count)
	if err != nil {
		return nil, err
	}
	w := &leaseWriter{leases, make(chan *object, count)}
	for i := range objects {
		w.idle <- &objects[i]
	}
	if err := w.watch(ctx, watching); err != nil {
		return nil, err
	}
	if _, err := w.run(ctx, 200, time.Second); err != nil {
		return nil, err
	}
	return w, sleep(ctx, 500*time.Millisecond) // the warm-up's background work ends
}

// run writes for d, and waits until the watch has seen it all.
func (w *leaseWriter) run(ctx context.Context, rate int, d time.Duration) (*latencies, error) {
	took, err := atRate(ctx, rate, d, func(ctx context.Context, _ int) error {
		o := <-w.idle
		defer func() { w.idle <- o }()
		return w.put(ctx, o)
	})
	if err != nil {
		return nil, err
	}
	return took, w.awaitWatch(ctx)
}

// atRate calls write at random times for d. No write waits for the response to another. Latency counts
// from when a write starts, since the timer that starts it can be later than a write takes.
func atRate(ctx context.Context, rate int, d time.Duration, write func(ctx context.Context, i int) error) (*latencies, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	took, start := new(latencies), time.Now()
	var writing sync.WaitGroup
	for i, at := range randomTimes(int(float64(rate)*d.Seconds()), d) {
		if sleep(ctx, at-time.Since(start)) != nil {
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
	if sleep(ctx, d-time.Since(start)) != nil {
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

// putsBenchmark runs etcd's benchmark tool with few connections, as Kubernetes has.
type putsBenchmark struct {
	tool string
	puts int
}

func (b *putsBenchmark) register(f *flag.FlagSet, p *plan) {
	p.stores = "etcd,keyval"
	f.StringVar(&b.tool, "etcd-benchmark", "benchmark", "`path` of etcd's benchmark tool")
	f.IntVar(&b.puts, "puts", 2000, "puts of a lone client; more clients send up to 8 times as many in all")
}

// A putCase runs either in plain text or with TLS.
type putCase struct {
	label          string
	tls            bool
	clients, conns int
	at             string // leader or follower
}

func putCases() []putCase {
	return []putCase{
		{"1 client at the leader", false, 1, 1, "leader"},
		{"1 client at a follower", false, 1, 1, "follower"},
		{"8 clients at the leader", false, 8, 8, "leader"},
		{"1 client at the leader", true, 1, 1, "leader"},
		{"64 clients on 4 connections to the leader", true, 64, 4, "leader"},
	}
}

func (b *putsBenchmark) measure(ctx context.Context, s store) (all []result, err error) {
	err = s.with(ctx, func(c *cluster) error {
		for _, one := range putCases() {
			if one.tls != s.tls {
				continue
			}
			r, err := b.measureCase(ctx, c, one)
			if err != nil {
				return fmt.Errorf("%s: %w", one.label, err)
			}
			all = append(all, r)
		}
		return nil
	})
	return all, err
}

func (b *putsBenchmark) measureCase(ctx context.Context, c *cluster, one putCase) (result, error) {
	member, err := c.leader(ctx)
	if err != nil {
		return result{}, err
	}
	if one.at == "follower" {
		member = (member + 1) % members
	}
	total := b.puts * min(one.clients, 8)
	args := []string{
		"put", "--key-size=16", "--val-size=128", "--key-space-size=10000", "--endpoints=" + c.endpoints[member],
		fmt.Sprint("--clients=", one.clients), fmt.Sprint("--conns=", one.conns), fmt.Sprint("--total=", total),
	}
	if one.tls {
		args = append(args, "--cacert="+c.path(caCert), "--cert="+c.path(clientCert), "--key="+c.path(clientKey))
	}
	before := c.cpu()
	l, err := etcdtool.Run(ctx, b.tool, args...)
	return result{fmt.Sprintf("Puts/clients=%d/at=%s", one.clients, one.at), one.label, []figure{
		{l.PerSecond, "puts/s", "puts/s"},
		{1000 * ms(c.cpu()-before) / float64(total), "CPU-µs/put", "CPU, µs a put"},
		{ms(l.P50), "p50-ms", ""},
		{ms(l.P99), "p99-ms", ""},
	}}, err
}
