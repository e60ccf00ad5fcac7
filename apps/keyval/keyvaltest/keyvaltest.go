// Package keyvaltest starts real keyval nodes for a test, in its own process, and stops them when it ends.
// They use free ports on the loopback interface, so tests can run in parallel. Their warnings go to the test's
// output.
package keyvaltest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/client"
)

const (
	host = "127.0.0.1"
	// timeout limits each wait for a node or a leader.
	timeout = time.Minute
)

// New returns a client of a new, empty node that keeps its data in memory.
func New(t testing.TB) *client.Client {
	t.Helper()
	n, err := embedded.Start(context.Background(), embedded.Config{InMemory: true, HTTPAddr: host + ":0", RaftAddr: host + ":0", Logger: logger(t, slog.LevelWarn)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeNode(t, n) })
	return n.Client()
}

func logger(t testing.TB, level slog.Leveler) *slog.Logger { //nolint:thelper // it reports nothing
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: level}))
}

func closeNode(t testing.TB, n *embedded.Node) {
	t.Helper()
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// A Cluster is a set of nodes, numbered from 0, that keep their data in temporary directories. Its methods
// fail the test if they cannot do their work, so call them from the test's goroutine.
type Cluster struct {
	t       testing.TB
	configs []embedded.Config
	nodes   []*embedded.Node // nil while stopped
	client  *client.Client
	level   slog.LevelVar
}

// NewCluster starts a new, empty cluster of n nodes, and waits until all are ready.
func NewCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	c := &Cluster{t: t, nodes: make([]*embedded.Node, n)}
	c.level.Set(slog.LevelWarn)
	for i := range n {
		id := fmt.Sprint("node", i)
		c.configs = append(c.configs, embedded.Config{
			Dir: t.TempDir(), ID: id, HTTPAddr: reserve(t), RaftAddr: reserve(t), Expect: n, Logger: logger(t, &c.level).With("member", id),
		})
	}
	var err error
	if c.client, err = client.New(c.Addrs(), client.Options{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)
	for i := range n {
		c.configs[i].Join = c.Addrs()
		c.start(i)
	}
	c.awaitReady()
	return c
}

// reserve returns an address that stays free for a node, also while that is stopped.
func reserve(t testing.TB) string {
	t.Helper()
	port, r, err := address.Reserve(context.Background(), host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() }) // it carries no data
	return net.JoinHostPort(host, port)
}

func (c *Cluster) close() {
	c.client.Close()
	c.level.Set(slog.LevelError) // the last nodes would warn that the others are gone
	for i, n := range c.nodes {
		if n != nil && !leads(n) { // a leader would wait for an election
			c.Stop(i)
		}
	}
	for i := range c.nodes {
		c.Stop(i)
	}
}

func leads(n *embedded.Node) bool {
	status, err := n.Client().Status(context.Background(), n.Addr())
	return err == nil && status.Leader != nil && status.Leader.ID == status.Node.ID
}

func (c *Cluster) running() []*embedded.Node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *embedded.Node) bool { return n == nil })
}

func (c *Cluster) hasQuorum() bool { return len(c.running()) > len(c.nodes)/2 }

func (c *Cluster) start(i int) {
	c.t.Helper()
	var err error
	if c.nodes[i], err = embedded.Start(context.Background(), c.configs[i]); err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cluster) awaitReady() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, n := range c.running() {
		if err := n.Ready(ctx); err != nil {
			c.t.Fatal(err)
		}
	}
}

// Client returns a client that knows all nodes, and so fails over.
func (c *Cluster) Client() *client.Client { return c.client }

// Addrs returns the HTTP address of each node, for clients of your own.
func (c *Cluster) Addrs() (addrs []string) {
	for _, config := range c.configs {
		addrs = append(addrs, config.HTTPAddr)
	}
	return addrs
}

// Leader waits for a leader, and returns its number.
func (c *Cluster) Leader() int {
	c.t.Helper()
	if !c.hasQuorum() {
		c.t.Fatalf("keyvaltest: there is no leader, because only %d of %d nodes run", len(c.running()), len(c.nodes))
	}
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if i := slices.IndexFunc(c.nodes, func(n *embedded.Node) bool { return n != nil && leads(n) }); i >= 0 {
			return i
		}
	}
	c.t.Fatalf("keyvaltest: there is no leader after %v", timeout)
	return -1
}

// Stop stops a node, if it runs. A leader first hands over to another node.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	if n := c.nodes[i]; n != nil {
		c.nodes[i] = nil
		closeNode(c.t, n)
	}
}

// Restart stops a node, and starts it again with its data and its addresses. If a majority then runs, Restart
// waits until those nodes are ready.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	c.Stop(i)
	if c.start(i); c.hasQuorum() {
		c.awaitReady()
	}
}
