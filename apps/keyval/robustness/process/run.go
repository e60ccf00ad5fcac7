//go:build linux

package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/apps/keyval/robustness/workload"
)

// Options configures a run. [Choose] fills in the fields that a seed decides. All fields
// up to Length are required.
type Options struct {
	Binary       string // path of the keyval program
	Dir          string // an empty directory for the nodes' files, which help to debug a failure
	Store        string // the value of -log-store
	Transport    string // the value of -transport
	Nodes        int
	Seed         uint64 // selects the faults and the clients' operations, but not their timing
	Length       time.Duration
	Only         string // if set, the only fault to inject
	MaxUntrusted int    // maximum number of concurrent untrusted clients; 0 means 10,000

	// Secured makes the cluster create its own certificates and require credentials. Any
	// transport is then encrypted.
	Secured bool

	// Namespaces gives each node its own network namespace, if the machine allows it. The
	// kernel then cuts links, and no other network faults are injected.
	Namespaces bool

	// UntrustedLock is held while untrusted clients run. Runs on the same machine should share
	// it, because those clients use most of the CPU.
	UntrustedLock *sync.Mutex

	// Workload, if set, replaces the clients of package workload and all checks of keys. It excludes
	// Secured and Namespaces.
	Workload Workload
}

// SQLite is the log store that only keyval-sqlite has.
const SQLite = "sqlite"

// Choose derives the configuration of a cluster from a seed. Fifteen consecutive seeds
// cover every log store with every transport, and the next fifteen do so with five nodes.
// Every third cluster uses namespaces, with different pairs in each fifteen. In every
// other group of thirty, the encrypted clusters are secured clusters. Clusters on [SQLite]
// need a different Binary.
func Choose(seed uint64) Options {
	stores, transports := []string{"bolt", "wal", "pebble", "inmem", SQLite}, []string{"tcp", "grpc", "tls"}
	store, transport := stores[seed%5], transports[seed%3]
	secured := transport == "tls" && store != "inmem" && seed/30%2 == 1
	if secured {
		transport = "tcp"
	}
	return Options{
		Seed:      seed,
		Store:     store,
		Transport: transport,
		Secured:   secured,
		Nodes:     3 + 2*int(seed/15%2),

		Namespaces: (seed+seed/15)%3 == 1,
	}
}

// Result is the outcome of a run.
type Result struct {
	Length time.Duration // how long faults were injected
	Faults []Fault
	// LeftOut lists the faults that this machine does not support, with the reasons.
	LeftOut []string
	// Broken lists the failures, one line each. It is empty if the run passed.
	Broken []string
	// Undecided lists the keys whose linearizability check timed out.
	Undecided []string
	History   *check.History
	// Recovery is the time from the end of the last fault until the cluster accepted
	// writes, all watches were up to date and all nodes had the same state.
	Recovery time.Duration
	// Stopped is how long this process and its nodes were suspended, for example by a
	// signal. If it is not zero, timings say nothing about the cluster.
	Stopped time.Duration
}

const (
	// settleTimeout is how long the cluster may take to recover, on a busy machine.
	settleTimeout = 5 * time.Minute
	// searchTimeout limits the linearizability check of one key.
	searchTimeout = 30 * time.Second
)

// Run runs a cluster under faults. It returns an error if the run could not start or ctx
// ended. Failures of the cluster are reported in the result.
func Run(ctx context.Context, o Options) (r *Result, err error) {
	c, err := startCluster(ctx, o)
	if err != nil {
		return nil, err
	}
	defer func() {
		c.kill()
		err = errors.Join(err, c.release(r != nil && len(r.Broken) > 0))
	}()
	if o.Workload != nil {
		return c.runWorkload(ctx)
	}
	w, err := workload.Start(workload.Options{
		Endpoints: c.urls(), Transport: c.transport, GRPC: c.etcdClient, Token: c.secured.root.Secret, Seed: o.Seed, Pause: 30 * time.Millisecond, Epoch: 5 * time.Second,
	})
	if err != nil {
		return nil, err
	}
	c.start, c.history = w.Began(), w.History
	over, stopped := make(chan struct{}), make(chan time.Duration)
	go func() { stopped <- measureSuspension(over) }()

	injecting, stopFaults := context.WithTimeout(ctx, o.Length)
	c.injectFaults(injecting)
	stopFaults()
	w.Stop()
	r = &Result{History: w.History}
	r.Length = c.now()
	settled, cancel := context.WithTimeout(ctx, settleTimeout)
	c.must(w.Settle(settled))
	r.Recovery = c.now() - r.Length
	c.must(c.restore(settled))
	c.must(c.revertAndPurge(settled))
	cancel()
	close(over)
	r.Stopped = <-stopped
	c.kill()
	if ctx.Err() != nil {
		return nil, ctx.Err() // the same signal may have stopped nodes too
	}
	r.Faults, r.Broken, r.LeftOut = c.faults, c.broken, c.leftOut()
	r.verify(o.Dir)
	return r, nil
}

// A Workload is a set of clients that alone write the keys of a run.
type Workload interface {
	// Start starts clients of the nodes at addrs. [Run] calls finish once the faults have ended, and
	// reports its error as a broken promise.
	Start(addrs []string) (finish func(context.Context) error)
}

// runWorkload injects faults while the clients of Options.Workload run.
func (c *Cluster) runWorkload(ctx context.Context) (*Result, error) {
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.HTTP)
	}
	finish := c.opts.Workload.Start(addrs)
	injecting, stopFaults := context.WithTimeout(ctx, c.opts.Length)
	defer stopFaults()
	c.injectFaults(injecting)
	settled, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	c.must(finish(settled))
	c.kill()
	return &Result{Length: c.opts.Length, Faults: c.faults, Broken: c.broken, LeftOut: c.leftOut()}, ctx.Err()
}

// measureSuspension returns how long this process was suspended before over was closed.
func measureSuspension(over <-chan struct{}) (sum time.Duration) {
	const step, threshold = 100 * time.Millisecond, 2 * time.Second
	last := time.Now()
	for {
		select {
		case <-over:
			return sum
		case <-time.After(step):
		}
		if gap := time.Since(last); gap > threshold {
			sum += gap
		}
		last = time.Now()
	}
}

// verify checks the history against every rule, and draws each key that is not
// linearizable.
func (r *Result) verify(dir string) {
	v := r.History.Check(searchTimeout)
	r.Undecided = v.Undecided
	for _, x := range v.Violations {
		r.Broken = append(r.Broken, x.String())
		if x.Key != "" {
			if err := r.draw(dir, x.Key); err != nil {
				r.Broken = append(r.Broken, err.Error())
			}
		}
	}
}

func (r *Result) draw(dir, key string) error {
	f, err := os.Create(filepath.Join(dir, fmt.Sprintf("%x.html", key)))
	if err != nil {
		return err
	}
	return errors.Join(r.History.Visualize(f, key, searchTimeout), f.Close())
}
