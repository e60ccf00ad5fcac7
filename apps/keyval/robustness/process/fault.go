//go:build linux

package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/core/tick"
)

// Fault records a fault that was injected into a cluster.
type Fault struct {
	Name string
	On   string        // nodes or links
	From time.Duration // since the run began
	To   time.Duration
	Note string `json:",omitempty"` // the outcome
}

// kind is a type of fault that can be injected.
type kind struct {
	name string
	// weight is the relative frequency of the fault.
	weight int
	needs  need
	// make injects the fault and ends it again, even if ctx is done. It returns
	// immediately if another fault holds a resource that it needs.
	make func(s *injector, ctx context.Context)
}

// need is a prerequisite of a fault.
type need int

const (
	nothing need = iota
	files        // a node's data outlives its process
	tracer       // strace
	disks        // a separate file system for each node
	proxy        // a Network between the nodes
	kernel       // a router between them
	usual        // the usual workload, which allows for other reads and writes
)

// kernelPartition is the name of the partition made with the kernel's routing rules.
const kernelPartition = "partition by the kernel"

// kinds returns all kinds of fault.
func kinds() []kind {
	return []kind{
		{"kill", 6, files, toOne((*injector).kill)},
		{"kill all", 1, files, (*injector).killAll},
		{"restart", 2, files, toOne((*injector).restart)},
		{"pause", 6, nothing, toOne((*injector).pause)},
		{"partition", 6, proxy, (*injector).partition},
		{kernelPartition, 10, kernel, (*injector).partition},
		{"bad links", 4, proxy, (*injector).badLinks},
		{"resets", 2, proxy, (*injector).resets},
		{"replace", 1, nothing, toOne((*injector).replace)},
		{"abuse", 1, usual, (*injector).abuse},
		{"backup", 2, usual, (*injector).backUp},
		{"drain", 2, nothing, (*injector).drain},
		{"damage", 2, files, toOne((*injector).damage)},
		{"migrate", 1, files, toOne((*injector).migrate)},
		{"failed sync", 2, tracer, toOne((*injector).failSync)},
		{"slow syncs", 2, tracer, toOne((*injector).slowSyncs)},
		{"power cut", 4, disks, toOne((*injector).cutPower)},
		{"power cut for all", 2, disks, (*injector).cutAllPower},
		{"full disk", 1, disks, toOne((*injector).fillDisk)},
	}
}

// errNotApplicable marks a need that this type of cluster cannot meet on any machine.
var errNotApplicable = errors.New("not applicable to this kind of cluster")

// probe determines which needs can be met, and creates the router if one is wanted.
func (c *Cluster) probe() {
	c.maxUntrusted = min(cmp.Or(c.opts.MaxUntrusted, defaultUntrusted), connectionBudget())
	c.lacks = map[need]error{kernel: errNotApplicable}
	if c.opts.Workload != nil {
		c.lacks[usual] = errNotApplicable
	}
	if c.opts.Namespaces || c.opts.Only == kernelPartition {
		if c.router, c.lacks[kernel] = newRouter(c.opts.Nodes); c.router != nil {
			c.lacks[proxy] = errNotApplicable
		}
	}
	if c.opts.Store == "inmem" { // the nodes write nothing
		c.lacks[files], c.lacks[tracer], c.lacks[disks] = errNotApplicable, errNotApplicable, errNotApplicable
		return
	}
	c.lacks[tracer], c.lacks[disks] = hasStrace(), canMount(c.opts.Dir)
}

// leftOut lists the faults that this machine does not support, with the reasons.
func (c *Cluster) leftOut() (all []string) {
	for _, k := range kinds() {
		if why := c.lacks[k.needs]; why != nil && why != errNotApplicable { //nolint:errorlint // it is never wrapped
			all = append(all, fmt.Sprintf("no %s: %v", k.name, why))
		}
	}
	return all
}

// injector injects one fault after another. Faults of different injectors overlap.
type injector struct {
	c    *Cluster
	rand *rand.Rand
}

// injectors returns the maximum number of concurrent faults. More would keep a cluster of
// this size down all the time.
func (c *Cluster) injectors() int { return (c.opts.Nodes + 1) / 2 }

// meanPause is the average time that an injector waits between two faults.
const meanPause = 1500 * time.Millisecond

// injectFaults injects faults until ctx is done, and returns when all of them have ended.
func (c *Cluster) injectFaults(ctx context.Context) {
	var injecting sync.WaitGroup
	for i := range c.injectors() {
		s := &injector{c, rand.New(rand.NewPCG(c.opts.Seed, uint64(i)))}
		injecting.Go(func() {
			for tick.Sleep(ctx, time.Duration(s.rand.ExpFloat64()*float64(meanPause))) {
				s.pick().make(s, ctx)
			}
		})
	}
	injecting.Wait()
}

// possible returns the faults that can be injected into this cluster.
func (c *Cluster) possible() []kind {
	return slices.DeleteFunc(kinds(), func(k kind) bool {
		return c.lacks[k.needs] != nil || c.opts.Only != "" && c.opts.Only != k.name
	})
}

func (inj *injector) pick() kind {
	all := inj.c.possible()
	sum := 0
	for _, k := range all {
		sum += k.weight
	}
	at := inj.rand.IntN(sum)
	for _, k := range all {
		if at -= k.weight; at < 0 {
			return k
		}
	}
	return all[0]
}

// between returns a random duration.
func (inj *injector) between(low, high time.Duration) time.Duration {
	return low + time.Duration(inj.rand.Int64N(int64(high-low)))
}

// record records a fault that started at from and has just ended.
func (c *Cluster) record(name, on string, from time.Duration, note string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = append(c.faults, Fault{Name: name, On: on, From: from, To: c.now(), Note: note})
}

// toOne applies a fault to a node that no other fault is starting or stopping, if there is
// one.
func toOne(fault func(*injector, context.Context, *node)) func(*injector, context.Context) {
	return func(s *injector, ctx context.Context) {
		if n := s.take(ctx); n != nil {
			defer n.busy.Unlock()
			fault(s, ctx, n)
		}
	}
}

// take locks and returns a node that no other fault is starting or stopping, with a bias
// towards the leader. It returns nil if there is none. The caller unlocks busy.
func (inj *injector) take(ctx context.Context) *node {
	order := inj.rand.Perm(len(inj.c.nodes))
	if inj.rand.IntN(2) == 0 {
		if leader := inj.c.leader(ctx); leader != nil {
			order = append([]int{leader.number}, order...)
		}
	}
	for _, i := range order {
		if n := inj.c.nodes[i]; n.busy.TryLock() {
			return n
		}
	}
	return nil
}

// leader returns a node that claims to be the leader, or nil if none does so in time.
func (c *Cluster) leader(ctx context.Context) *node {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	for _, n := range c.nodes {
		if s, err := c.client.Status(ctx, n.Endpoint()); err == nil && s.Node.State == "leader" {
			return n
		}
	}
	return nil
}

func names(nodes []*node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, n.ID)
	}
	return strings.Join(all, " ")
}
