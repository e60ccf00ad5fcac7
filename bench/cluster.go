package bench

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/app"
	"github.com/forkbikash/keyval/apps/keyval/lab"
	"github.com/forkbikash/keyval/apps/keyval/lab/fleet"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/rafttransport"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// A setup is a cluster and the load on it.
type setup struct {
	store, transport string
	nodes, clients   int
	value            int // bytes
	network          network
}

// cluster is an in-process cluster without HTTP. Its first node is the leader.
type cluster struct {
	setup
	dir     string
	plugs   app.Plugs
	addrs   []string
	certs   *tls.Config
	timing  node.Timing
	members []*node.Node
	logs    []*auditedLog    // of the members
	links   []*slowlink.Link // to each follower, if the network has distances
	random  []byte           // values are slices of this
	closers []func() error

	// healthy ends with the first failure of a node. A cluster commits without a follower, and would
	// be measured as if it still had it.
	healthy context.Context
	fail    context.CancelCauseFunc
}

// start starts the cluster that s describes, with its data in dir, as keyval would run it.
func start(dir string, plugs app.Plugs, s setup) (*cluster, error) {
	return startWith(dir, plugs, s, node.Timing{})
}

func startWith(dir string, plugs app.Plugs, s setup, timing node.Timing) (_ *cluster, err error) {
	c := &cluster{setup: s, dir: dir, plugs: plugs, timing: timing, random: make([]byte, s.value+2<<20)}
	c.healthy, c.fail = context.WithCancelCause(context.Background())
	defer func() {
		if err != nil {
			err = errors.Join(cmp.Or(context.Cause(c.healthy), err), c.close())
		}
	}()
	_, _ = rand.NewChaCha8([32]byte{}).Read(c.random) // never fails
	if c.addrs, err = fleet.FreeAddrs(s.nodes); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.healthy, time.Minute)
	defer cancel()
	for i := range s.nodes {
		m, err := c.open(i)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			err = c.lead(ctx)
		} else {
			_, err = c.leader().Join(ctx, m.Record())
		}
		if err != nil {
			return nil, fmt.Errorf("node %d: %w", i, err)
		}
	}
	if err := c.settle(ctx); err != nil {
		return nil, err
	}
	return c, c.applyDistances()
}

// settle waits until the leader has written the cluster's metadata and every node has
// stored it, so that those writes are not measured.
func (c *cluster) settle(ctx context.Context) error {
	for _, m := range c.members {
		err := poll(ctx, func() bool {
			return m.Recorded() && m.Status().MinVersion >= command.Version && !m.State().Time().IsZero() && m.Status().CommitIndex >= c.leader().Status().CommitIndex
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// poll waits until done returns true.
func poll(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
	return nil
}

func (c *cluster) leader() *node.Node { return c.members[0] }

// inMemory names the log store that persists nothing, and so needs no guard.
const inMemory = "inmem"

// stallTimeout is how long a call to a log store may take.
const stallTimeout = 30 * time.Second

// openStore opens a log store with the keyval program's default wrappers.
func openStore(open logstore.Opener, dir string, durable bool, onFail func(error)) (logstore.Store, error) {
	if !durable {
		return open(dir, logstore.Options{})
	}
	store, _, err := wrapped.Open(open, dir, logstore.Options{}, wrapped.Options{
		Guard:        guard.Options{AlsoSync: []string{filepath.Dir(dir)}, OnFail: onFail},
		StallTimeout: stallTimeout,
		OnStall:      onFail,
		CheckFiles:   true,
	})
	return store, err
}

// open opens node i, and adds it to the members.
func (c *cluster) open(i int) (*node.Node, error) {
	home := filepath.Join(c.dir, fmt.Sprintf("node%d", i))
	logs := filepath.Join(home, "log")
	if err := os.MkdirAll(logs, 0o700); err != nil {
		return nil, err
	}
	onFail := func(err error) { c.fail(fmt.Errorf("node %d: %w", i, err)) }
	store, err := openStore(c.plugs.LogStores[c.store], logs, c.store != inMemory, onFail)
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, store.Close)
	log := &auditedLog{Store: store, dir: logs, fail: onFail}
	c.logs = append(c.logs, log)
	snaps, err := lab.OpenSnapshots(home)
	if err != nil {
		return nil, err
	}
	t := rafttransport.Config{ID: filepath.Base(home), Bind: c.addrs[i], ClusterID: "bench", TLS: c.certs}
	trans, err := c.openTransport(t, i > 0)
	if err != nil {
		return nil, err
	}
	n, err := node.Open(node.Config{
		ID: t.ID, RaftAddr: string(trans.LocalAddr()), HTTPAddr: t.Bind, ClusterID: t.ClusterID,
		Store: log, Snapshots: timedSnapshots{snaps, log}, Transport: trans,
		Incarnation: rand.Uint64(), LogStoreName: c.store, TransportName: c.transport,
		Bootstrap: i == 0, OnFail: onFail, Timing: c.timing,
		KeepSlowLeader: true, NoEarlyElections: true, // a stall is to be measured, not avoided
	})
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, n.Close)
	c.members = append(c.members, n)
	return n, nil
}

// lead waits until the first node is the leader.
func (c *cluster) lead(ctx context.Context) error {
	return poll(ctx, func() bool {
		_, err := c.leader().ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
		return err == nil
	})
}

// eachLog calls check for the log of each node, until it fails.
func (c *cluster) eachLog(check func(*auditedLog) error) error {
	return c.runBackward(func() error {
		for i, l := range c.logs {
			if err := check(l); err != nil {
				return fmt.Errorf("node %d: %w", i, err)
			}
		}
		return nil
	})
}

// stopNodes stops the nodes, and leaves their stores open.
func (c *cluster) stopNodes() error {
	return c.runBackward(figures(c.members, func(n *node.Node) func() error { return n.Close })...)
}

// close stops the cluster. After a node has failed, it reports no errors.
func (c *cluster) close() error {
	if err := c.runBackward(c.closers...); c.healthy.Err() == nil {
		return err
	}
	return nil
}

// runBackward runs steps from the last to the first. After a node has failed, it returns that failure,
// and leaves behind the steps that a hung store blocks.
func (c *cluster) runBackward(steps ...func() error) error {
	errs := make([]error, len(steps))
	for i, f := range slices.Backward(steps) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			errs[i] = recovered(f)
		}()
		select {
		case <-done:
		case <-c.healthy.Done():
			select {
			case <-done:
			case <-time.After(time.Second):
			}
		}
	}
	if err := context.Cause(c.healthy); err != nil {
		return err
	}
	return errors.Join(errs...)
}

// certificates returns a TLS configuration that all nodes share.
func (c *cluster) certificates() (*tls.Config, error) {
	config, done, err := lab.LoopbackTLS(c.dir)
	if err == nil {
		c.closers = append(c.closers, done)
	}
	return config, err
}
