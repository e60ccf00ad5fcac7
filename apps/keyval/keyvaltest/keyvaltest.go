// Package keyvaltest starts real keyval nodes for a test, in its own process, and stops them when it ends.
// They use free ports on the loopback interface, so tests can run in parallel. Their warnings go to the test's
// output.
//
// The nodes use real sockets and real time, so they do not work inside a bubble of [testing/synctest].
package keyvaltest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/embedded"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cable"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/hooks"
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
	members []*member
	client  *client.Client
	level   slog.LevelVar
}

type member struct {
	config       embedded.Config
	node         *embedded.Node // of its last start
	cable        cable.Cable
	running      bool
	disconnected bool
}

// NewCluster starts a new, empty cluster of n nodes, and waits until all are ready.
func NewCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	c.level.Set(slog.LevelWarn)
	for i := range n {
		id := fmt.Sprint("node", i)
		c.members = append(c.members, &member{config: embedded.Config{
			Dir: t.TempDir(), ID: id, HTTPAddr: reserve(t), RaftAddr: reserve(t), Expect: n, Logger: logger(t, &c.level).With("member", id),
		}})
	}
	transport := &http.Transport{DialContext: c.dial, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute}
	var err error
	if c.client, err = client.New(c.Addrs(), client.Options{Transport: transport}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)
	for _, m := range c.members {
		m.config.Join = c.Addrs()
		c.start(m)
	}
	c.awaitReady()
	return c
}

// dial fails at once for a disconnected node. Its port would accept the connection and then close it, which
// leaves the outcome of a write unknown.
func (c *Cluster) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	var via *cable.Cable
	if i := slices.IndexFunc(c.members, func(m *member) bool { return m.config.HTTPAddr == addr }); i >= 0 {
		via = &c.members[i].cable
	}
	return via.Dial(ctx, new(net.Dialer).DialContext, network, addr)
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
	for i := range c.members {
		c.Crash(i) // a leader would wait for an election
	}
}

// connected returns the members that run, and are not disconnected.
func (c *Cluster) connected() []*member {
	return slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return !m.running || m.disconnected })
}

func (c *Cluster) hasQuorum() bool { return len(c.connected()) > len(c.members)/2 }

func (c *Cluster) start(m *member) {
	c.t.Helper()
	n, err := embedded.Start(hooks.WithCable(context.Background(), &m.cable), m.config)
	if err != nil {
		c.t.Fatal(err)
	}
	m.node, m.running = n, true
}

// awaitReady waits until the connected members are ready and have all earlier writes, if they are a majority.
func (c *Cluster) awaitReady() {
	c.t.Helper()
	if !c.hasQuorum() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, m := range c.connected() {
		if err := m.node.Ready(ctx); err != nil {
			c.t.Fatal(err)
		}
		// After a short partition, a node may be ready without knowing that it is behind.
		if _, err := m.node.Client().Get(ctx, "keyvaltest"); err != nil && !errors.Is(err, client.ErrNotFound) {
			c.t.Fatal(err)
		}
	}
}

// Client returns a client that knows all nodes, and so fails over.
func (c *Cluster) Client() *client.Client { return c.client }

// ClientOf returns the client of a program that embeds node i. It calls only that node, also while the node is
// disconnected, and stops working when the node stops. After [Cluster.Restart], ask for a new one.
func (c *Cluster) ClientOf(i int) *client.Client { return c.members[i].node.Client() }

// Addrs returns the HTTP address of each node, for clients of your own.
func (c *Cluster) Addrs() (addrs []string) {
	for _, m := range c.members {
		addrs = append(addrs, m.config.HTTPAddr)
	}
	return addrs
}

// Leader waits until the connected nodes agree on a leader among them, and returns its number.
func (c *Cluster) Leader() int {
	c.t.Helper()
	if !c.hasQuorum() {
		c.t.Fatalf("keyvaltest: there is no leader, because only %d of %d nodes run and are connected", len(c.connected()), len(c.members))
	}
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		all := c.connected()
		id := all[0].leader()
		at := slices.IndexFunc(all, func(m *member) bool { return m.config.ID == id })
		if at >= 0 && !slices.ContainsFunc(all, func(m *member) bool { return m.leader() != id }) {
			return slices.Index(c.members, all[at])
		}
	}
	c.t.Fatalf("keyvaltest: there is no leader after %v", timeout)
	return -1
}

// leader returns the id of the leader that m knows, or "".
func (m *member) leader() string {
	status, err := m.node.Client().Status(context.Background(), m.node.Addr())
	if err != nil || status.Leader == nil {
		return ""
	}
	return status.Leader.ID
}

// Stop stops a node, if it runs. A leader first hands over to another node.
func (c *Cluster) Stop(i int) {
	c.t.Helper()
	if m := c.members[i]; m.running {
		m.running = false
		closeNode(c.t, m.node)
	}
}

// Crash stops a node without notice, as if its process were killed: its connections break, calls in progress
// fail, and the others have to elect a leader if it was that. Its files keep all that it has written.
func (c *Cluster) Crash(i int) {
	c.t.Helper()
	m := c.members[i]
	m.cable.Cut()
	if c.Stop(i); !m.disconnected {
		m.cable.Restore()
	}
}

// Restart stops a node, and starts it again with its data and its addresses. If a majority then runs and is
// connected, Restart waits until those nodes have caught up.
func (c *Cluster) Restart(i int) {
	c.t.Helper()
	c.Stop(i)
	c.start(c.members[i])
	c.awaitReady()
}

// Disconnect cuts a node off from all other nodes and clients, except [Cluster.ClientOf]. Its connections
// break, and new ones fail in both directions. That lasts until [Cluster.Reconnect], also if it restarts.
func (c *Cluster) Disconnect(i int) {
	c.members[i].disconnected = true
	c.members[i].cable.Cut()
}

// Reconnect undoes [Cluster.Disconnect], and then waits like [Cluster.Restart].
func (c *Cluster) Reconnect(i int) {
	c.t.Helper()
	c.members[i].disconnected = false
	c.members[i].cable.Restore()
	c.awaitReady()
}
