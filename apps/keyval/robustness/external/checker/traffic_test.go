//go:build linux && long

package checker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

// workload is a kind of traffic at a rate.
type workload struct {
	name    string
	traffic traffic.Traffic
	load    traffic.KeyValue
}

var (
	puts       = workload{"EtcdPut", traffic.EtcdPut, traffic.KeyValueHigh}
	kubernetes = workload{"Kubernetes", traffic.Kubernetes, traffic.KeyValueHigh}

	// The first four are those of etcd's own exploratory runs.
	workloads = []workload{
		{"EtcdPutDeleteLease", traffic.EtcdPutDeleteLease, traffic.KeyValueMedium},
		kubernetes,
		puts,
		{"KubernetesLow", traffic.Kubernetes, traffic.KeyValueMedium},
		{"KubernetesCreateDelete", traffic.KubernetesCreateDelete, traffic.KeyValueMedium},
		{"EtcdDelete", traffic.EtcdDelete, traffic.KeyValueMedium},
	}
)

// clients send the traffic of a round, and record its history.
type clients struct {
	addrs     []string
	senders   *client.ClientSet
	witnesses *client.ClientSet // one for each node, which watches all keys from the first revision to the last

	stop      chan struct{}
	abort     context.CancelFunc // of the senders' calls, some of which have no timeout
	busy      sync.WaitGroup
	last      chan int64 // tells the witnesses the last revision
	witnessed chan error
	cancel    context.CancelFunc
}

// startClients starts the traffic, and compacts at the given interval.
func startClients(ctx context.Context, addrs []string, w workload, compaction time.Duration) (*clients, error) {
	log, ids, began := zap.NewNop(), identity.NewIDProvider(), time.Now()
	c := &clients{
		addrs: addrs, senders: client.NewSet(ids, began), witnesses: client.NewSet(ids, began),
		stop: make(chan struct{}), last: make(chan int64, 1), witnessed: make(chan error, 1),
	}
	if err := retry(ctx, func() error { return traffic.CheckEmptyDatabaseAtStart(ctx, log, addrs, c.senders) }); err != nil {
		return nil, err
	}
	ctx, c.cancel = context.WithCancel(ctx)
	go func() {
		c.witnessed <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: addrs, MaxRevisionChan: c.last, ClientSet: c.witnesses,
		})
	}()
	sending, abort := context.WithCancel(ctx)
	c.abort = abort
	pace := rate.NewLimiter(rate.Limit(w.load.MaximalQPS), w.load.BurstableQPS)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	return c, errors.Join(
		traffic.SimulateKeyValueTraffic(sending, &c.busy, &w.load, addrs, c.senders, w.traffic, traffic.RunTrafficLoopParam{
			Finish: c.stop, QPSLimiter: pace, KeyStore: keys, Storage: objects, IDs: ids, LeaseIDStorage: identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(w.load.MaxNonUniqueRequestConcurrency),
		}),
		traffic.SimulateWatchTraffic(sending, &c.busy, &traffic.WatchDefault, addrs, c.senders, w.traffic, traffic.RunWatchLoopParam{
			Finish: c.stop, QPSLimiter: pace, KeyStore: keys, Storage: objects, Config: traffic.WatchDefault, Logger: log,
		}),
		traffic.SimulateCompactionTraffic(sending, &c.busy, &traffic.CompactionDefault, addrs, c.senders, compactor{w.traffic}, traffic.RunCompactLoopParam{
			Finish: c.stop, Period: compaction,
		}),
	)
}

// finish stops the traffic, makes the last write, as the checker requires, and waits until the witnesses
// have seen it, for at most patience.
func (c *clients) finish(ctx context.Context, patience time.Duration) error {
	defer c.cancel()
	close(c.stop)
	defer time.AfterFunc(2*time.Second, c.abort).Stop()
	c.busy.Wait()
	writer, err := c.senders.NewClient(c.addrs)
	if err != nil {
		return err
	}
	attempt := 0
	err = retry(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		attempt++
		r, err := writer.Put(ctx, "end", fmt.Sprint(attempt))
		if err == nil {
			c.last <- r.Header.Revision
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("the cluster accepts no write after the faults: %w", err)
	}
	defer time.AfterFunc(patience, c.cancel).Stop()
	return <-c.witnessed
}

// reports closes the clients, and returns what they have recorded.
func (c *clients) reports() []report.ClientReport {
	return slices.Concat(c.senders.Reports(), c.witnesses.Reports())
}

// compactor restarts etcd's compaction loop when it panics, which it does if Status at the first node
// reports a revision below the last compaction. A node that lags may do that.
type compactor struct{ traffic.Traffic }

func (c compactor) RunCompactLoop(ctx context.Context, from *client.RecordingClient, p traffic.RunCompactLoopParam) {
	defer func() {
		if why := recover(); why == "invalid argument to Int63n" {
			c.RunCompactLoop(ctx, from, p)
		} else if why != nil {
			panic(why)
		}
	}()
	c.Traffic.RunCompactLoop(ctx, from, p)
}

// awaitSameState waits until all nodes have the same revision and hash.
func awaitSameState(ctx context.Context, addrs []string) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: addrs, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close() //nolint:errcheck // it only reads
	return retry(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var states []string
		for _, addr := range addrs {
			h, err := c.HashKV(ctx, addr, 0)
			if err != nil {
				return err
			}
			states = append(states, fmt.Sprintf("revision %d, compacted %d, hash %x", h.Header.Revision, h.CompactRevision, h.Hash))
		}
		if len(slices.Compact(slices.Clone(states))) > 1 {
			return fmt.Errorf("the nodes differ: %q", states)
		}
		return nil
	})
}

// retry calls f until it succeeds or ctx ends, and returns its last error.
func retry(ctx context.Context, f func() error) error {
	for {
		if err := f(); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
