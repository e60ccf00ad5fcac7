//go:build long

package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// BenchmarkWaiters measures what waiting for a lock costs a client, and the median time to pass the
// lock on, for increasing queue lengths. With older=true the node does not support newest_before, so
// each client lists the whole queue.
func BenchmarkWaiters(b *testing.B) {
	program := build(b)
	few := map[bool]float64{}
	for _, waiters := range []int{100, 1000, 4000} {
		for _, older := range []bool{true, false} {
			b.Run(fmt.Sprintf("waiters=%d/older=%t", waiters, older), func(b *testing.B) {
				for b.Loop() {
					q := &queue{older: older}
					cost, handover, err := q.measure(b.Context(), program, b.TempDir(), waiters)
					if err != nil {
						b.Fatal(err)
					}
					if few[older] == 0 {
						few[older] = cost.Seconds()
					}
					b.ReportMetric(cost.Seconds()*1e6, "cpu-us/waiter")
					b.ReportMetric(cost.Seconds()/few[older], "times-that-of-100")
					b.ReportMetric(handover.Seconds()*1e3, "handover-ms")
				}
			})
		}
	}
}

// queue connects clients to the node that has their lock.
type queue struct {
	older   bool
	watches atomic.Int64 // watches started
}

// transport returns a transport with its own connections.
func (q *queue) transport() http.RoundTripper {
	t := &http.Transport{}
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		if q.older && r.URL.Query().Has("newest_before") {
			refusal := `{"status":400,"code":"unsupported_parameter"}`
			return &http.Response{StatusCode: http.StatusBadRequest, Body: io.NopCloser(strings.NewReader(refusal)), Request: r}, nil
		}
		resp, err := t.RoundTrip(r)
		if r.URL.Path == "/watch" && err == nil {
			q.watches.Add(1)
		}
		return resp, err
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// measure makes a few clients wait among many others, which exist only as keys.
func (q *queue) measure(ctx context.Context, program, dir string, waiters int) (cost, handover time.Duration, err error) {
	c, err := fleet.StartCluster(ctx, fleet.Options{Program: program, Nodes: 1, Dir: dir, Flags: []string{"-log-store=inmem", "-log-level=warn"}})
	if err != nil {
		return 0, 0, err
	}
	defer c.Close() //nolint:errcheck // it has nothing to keep
	others, err := client.New(c.Endpoints(), client.Options{})
	if err != nil {
		return 0, 0, err
	}
	defer others.Close()
	ahead, err := enter(ctx, others, "ahead", waiters)
	if err != nil {
		return 0, 0, err
	}

	const clients = 50
	ctx, cancel := context.WithCancel(ctx)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	next, failed := make(chan *recipes.Lock), make(chan error, clients)
	before := processorTime()
	for range clients {
		waiting.Go(func() {
			if err := q.wait(ctx, c.Endpoints(), next); err != nil && ctx.Err() == nil {
				failed <- err
			}
		})
	}
	for q.watches.Load() < clients {
		select {
		case err := <-failed:
			return 0, 0, err
		case <-time.After(time.Millisecond):
		}
	}
	cost = (processorTime() - before) / clients

	behind, err := enter(ctx, others, "behind", waiters)
	if err != nil {
		return 0, 0, err
	}
	defer behind.Detach()
	if err := ahead.Close(); err != nil {
		return 0, 0, err
	}
	handover, err = passOn(next, failed, clients)
	return cost, handover, err
}

// passOn passes the lock from client to client, and returns how long that takes.
func passOn(next <-chan *recipes.Lock, failed <-chan error, clients int) (time.Duration, error) {
	var all []time.Duration
	for range clients {
		begun := time.Now()
		select {
		case l := <-next:
			all = append(all, time.Since(begun))
			if err := l.Release(); err != nil {
				return 0, err
			}
		case err := <-failed:
			return 0, err
		}
	}
	slices.Sort(all)
	return all[clients/2], nil
}

// wait waits for the lock as a separate process would, and delivers it.
func (q *queue) wait(ctx context.Context, endpoints []string, next chan<- *recipes.Lock) error {
	c, err := client.New(endpoints, client.Options{Transport: q.transport()})
	if err != nil {
		return err
	}
	l, err := recipes.Acquire(ctx, c, "lock", recipes.Options{})
	if err != nil {
		return err
	}
	select {
	case next <- l:
		return nil
	case <-ctx.Done():
		return l.Release()
	}
}

// enter adds the given number of other waiters to the queue, with one lease.
func enter(ctx context.Context, c *client.Client, name string, others int) (*client.Lease, error) {
	l, err := c.GrantLease(ctx, time.Hour)
	if err != nil {
		return nil, err
	}
	for i := 0; i < others; i += 100 {
		t := c.Txn()
		for n := range min(100, others-i) {
			put := client.OpPut(fmt.Sprintf("_locks/lock/%s-%d", name, i+n), []byte("host, process 1"))
			put.Lease = l.ID()
			t.Then(put)
		}
		if _, err := t.Commit(ctx); err != nil {
			return nil, err
		}
	}
	return l, nil
}

// processorTime returns the CPU time that this process has used.
func processorTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
