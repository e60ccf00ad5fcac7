package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/forkbikash/keyval/core/tick"
)

// These periods are the defaults of the kubelet and the API server.
const (
	leasePeriod      = 10 * time.Second
	statusPeriod     = 5 * time.Minute
	compactionPeriod = 5 * time.Minute
	eventTTL         = time.Hour
)

// podPeriod is how often a node replaces a pod, as with 30 pods that live for five hours.
const podPeriod = 10 * time.Minute

// Approximate sizes of stored objects, in bytes. Those of nodes and pods vary widely among
// clusters.
const (
	leaseSize = 500
	nodeSize  = 6000
	podSize   = 4000
	eventSize = 700
)

const leasesName = "leases/kube-node-lease"

// quietResources is about how many other resources an API server watches.
const quietResources = 60

// watchLimit bounds the 99th percentile of the time from a write to its watch event. The
// API server serves reads from its watch cache, so a store whose watches lag is overloaded.
const watchLimit = time.Second

// A workload imitates what an API server sends to its store on behalf of many nodes.
type workload struct {
	cluster                     *cluster
	leases, nodes, pods, events *resource
	leaseObjects, nodeObjects   []object
	eventLease                  clientv3.LeaseID
	lastPod                     atomic.Int64
}

// newWorkload stores the nodes' objects and opens the watches, which last until ctx is done.
func newWorkload(ctx context.Context, c *cluster, nodes, podsPerNode int, watching *sync.WaitGroup) (*workload, error) {
	w := &workload{cluster: c}
	var errs [4]error
	w.leases, errs[0] = newResource(c, leasesName, leaseSize)
	w.nodes, errs[1] = newResource(c, "minions", nodeSize)
	w.pods, errs[2] = newResource(c, "pods/default", podSize)
	w.events, errs[3] = newResource(c, "events/default", eventSize)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	w.nodeObjects, errs[0] = w.nodes.preload(ctx, nodes)
	_, errs[1] = w.pods.preload(ctx, nodes*podsPerNode)
	w.leaseObjects, errs[2] = w.leases.preload(ctx, nodes)
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	lease, err := w.events.client.Grant(ctx, int64(eventTTL.Seconds()))
	if err != nil {
		return nil, err
	}
	w.eventLease = lease.ID
	for _, r := range w.watched() {
		if err := r.watch(ctx, watching); err != nil {
			return nil, err
		}
	}
	for i := range quietResources {
		if _, err := openWatch(ctx, w.events.client, fmt.Sprintf("/registry/quiet-%d/", i)); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// watched returns the resources with a watch cache. Events have none.
func (w *workload) watched() []*resource { return []*resource{w.leases, w.nodes, w.pods} }

// An arrival is work of one node that is due at a time since the start of a trial.
type arrival struct {
	at   time.Duration
	kind kind
	node int
}

type kind int

const (
	renewLease kind = iota
	reportStatus
	replacePod
)

// schedule returns the arrivals of d in order. Each node repeats each kind of work at its
// period, from a random phase.
func schedule(nodes int, d time.Duration) (all []arrival) {
	for k, period := range []time.Duration{renewLease: leasePeriod, reportStatus: statusPeriod, replacePod: podPeriod} {
		for node := range nodes {
			for at := rand.N(period); at < d; at += period {
				all = append(all, arrival{at, kind(k), node})
			}
		}
	}
	slices.SortFunc(all, func(a, b arrival) int { return cmp.Compare(a.at, b.at) })
	return all
}

type request func(context.Context) error

// requests returns the requests of an arrival, which are sent one after the other.
func (w *workload) requests(a arrival) []request {
	put := func(r *resource, o *object, options ...clientv3.OpOption) request {
		return func(ctx context.Context) error { return r.put(ctx, o, options...) }
	}
	switch a.kind {
	case renewLease:
		return []request{put(w.leases, &w.leaseObjects[a.node])}
	case reportStatus:
		return []request{put(w.nodes, &w.nodeObjects[a.node])}
	}
	name := fmt.Sprint("pod-", w.lastPod.Add(1))
	pod := &object{key: w.pods.prefix + name}
	update := put(w.pods, pod)
	event := func(reason string) request {
		return put(w.events, &object{key: w.events.prefix + name + "." + reason}, clientv3.WithLease(w.eventLease))
	}
	return []request{
		update,                     // created
		update, event("Scheduled"), // bound to a node
		update, event("Pulled"), event("Created"), event("Started"), // pending
		update,                   // running
		update, event("Killing"), // terminating
		update, // terminated
		func(ctx context.Context) error { return w.pods.get(ctx, pod) },
		func(ctx context.Context) error { return w.pods.delete(ctx, pod) },
	}
}

// A trial is the outcome of running a workload once.
type trial struct {
	failure       error // nil if the store carried the load
	p99, watchP99 time.Duration
	perSecond     float64
	cpu, peakMB   float64
}

func (t trial) String() string {
	if t.failure != nil {
		return fmt.Sprint("failed: ", t.failure)
	}
	return fmt.Sprintf("%.0f requests/s, p99 %.1f ms, watch p99 %.1f ms, CPU %.0f ms/s", t.perSecond, ms(t.p99), ms(t.watchP99), t.cpu)
}

// A tally judges the requests of a trial.
type tally struct {
	latencies
	limit   time.Duration
	planned int64
	slow    atomic.Int64
	fail    context.CancelCauseFunc
}

// record fails the trial as soon as its 99th percentile cannot stay below the limit.
func (t *tally) record(took time.Duration, err error) {
	t.add(took)
	switch {
	case err != nil:
		t.fail(err)
	case took >= t.limit && t.slow.Add(1) > t.planned/100:
		t.fail(fmt.Errorf("more than 1 %% of the requests took %s or longer", t.limit))
	}
}

// run sends the load for d, or until the store has failed to carry it.
func (w *workload) run(ctx context.Context, d, limit time.Duration) trial {
	arrivals := schedule(len(w.nodeObjects), d)
	requests := make([][]request, len(arrivals))
	sending, fail := context.WithCancelCause(ctx) // requests in flight complete, so that revisions stay known
	defer fail(nil)
	took, delays := &tally{limit: limit, fail: fail}, new(latencies)
	for i, a := range arrivals {
		requests[i] = w.requests(a)
		took.planned += int64(len(requests[i]))
	}
	for _, r := range w.watched() {
		r.watchDelays.Store(delays)
	}

	var wg sync.WaitGroup
	start, cpu := time.Now(), w.cluster.cpuRate()
	wg.Go(func() {
		if err := w.compact(sending, d); err != nil {
			fail(fmt.Errorf("compaction: %w", err))
		}
	})
	for i, a := range arrivals {
		if !tick.Sleep(sending, a.at-time.Since(start)) {
			break
		}
		wg.Go(func() { send(ctx, requests[i], start.Add(a.at), took) })
	}
	wg.Wait()
	t := trial{failure: context.Cause(sending), p99: took.percentile(99), cpu: cpu(), peakMB: w.cluster.peakMB()}
	t.perSecond = float64(took.planned) / d.Seconds()
	for _, r := range w.watched() {
		t.failure = cmp.Or(t.failure, r.awaitWatch(ctx))
	}
	if t.watchP99 = delays.percentile(99); t.failure == nil && t.watchP99 >= watchLimit {
		t.failure = fmt.Errorf("watches lag by %s", t.watchP99)
	}
	return t
}

// send sends requests in order. The first is timed from when it was due, which avoids
// coordinated omission.
func send(ctx context.Context, requests []request, due time.Time, took *tally) {
	for _, r := range requests {
		err := r(ctx)
		took.record(time.Since(due), err)
		if err != nil {
			return
		}
		due = time.Now()
	}
}

// compact periodically discards the history before the previous period, like the API
// server. A short trial shortens the period, so that it includes two compactions.
func (w *workload) compact(ctx context.Context, d time.Duration) error {
	period, start := min(compactionPeriod, d/3+1), time.Now()
	for at := period; at < d; at += period {
		revision := w.leases.watched.Load()
		if !tick.Sleep(ctx, at-time.Since(start)) {
			return ctx.Err()
		}
		if revision == 0 {
			continue
		}
		if err := w.compactTo(ctx, revision); err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
	}
	return nil
}

func (w *workload) compactTo(ctx context.Context, revision int64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := w.events.client.Compact(ctx, revision)
	return err
}
