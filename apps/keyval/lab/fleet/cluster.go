package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Options describes the cluster to start. Program and Nodes are required.
type Options struct {
	Program string   // keyval, or a custom program built from it
	Nodes   int      // how many
	Flags   []string // for every node, such as -log-store=wal
	Dir     string   // the parent of the data directories; empty for a temporary one
}

// A Cluster is a list of nodes.
type Cluster struct {
	Nodes  []*Node
	remove string // a temporary directory to remove on Close
}

// StartCluster starts a cluster of keyval and returns once it is ready. Close the cluster
// to stop it and remove its temporary directory.
func StartCluster(ctx context.Context, o Options) (_ *Cluster, err error) {
	c := new(Cluster)
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Close())
		}
	}()
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "keyval-cluster-"); err != nil {
			return nil, err
		}
		c.remove = o.Dir
	}
	addrs, err := FreeAddrs(2 * o.Nodes)
	if err != nil {
		return nil, err
	}
	for i := range o.Nodes {
		id := fmt.Sprint("node", i)
		c.Nodes = append(c.Nodes, &Node{ID: id, Dir: filepath.Join(o.Dir, id), HTTP: addrs[i], Raft: addrs[o.Nodes+i]})
	}
	c.Configure([]string{o.Program}, o.Flags...)
	return c, c.Start(ctx)
}

// Configure gives each node the command with which they create a cluster together. Its own arguments
// follow command, and include the given flags.
func (c *Cluster) Configure(command []string, flags ...string) {
	for _, n := range c.Nodes {
		all := flags
		if n.Etcd || len(c.Nodes) > 1 { // a single keyval needs no flags for that
			all = append(c.BootstrapFlags(), flags...)
		}
		n.Command = slices.Concat(command, n.Args(all...))
	}
}

// BootstrapFlags returns the flags that tell a node about the initial members.
func (c *Cluster) BootstrapFlags() []string {
	var members, addrs []string
	for _, n := range c.Nodes {
		members, addrs = append(members, n.ID+"="+n.peerURL()), append(addrs, cmp.Or(n.AdvertisedHTTP, n.HTTP))
	}
	if c.Nodes[0].Etcd {
		return []string{"--initial-cluster", strings.Join(members, ",")}
	}
	return []string{"-join", strings.Join(addrs, ","), "-bootstrap-expect", strconv.Itoa(len(c.Nodes))}
}

// Start starts all nodes, and waits until the cluster is ready. Close it even if that fails.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.Await(ctx, "the cluster to be ready", pollInterval, c.Ready)
}

// Ready returns an error unless every node is ready, and knows all as voters.
func (c *Cluster) Ready(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Ready(ctx); err != nil {
			return err
		}
		if err := n.KnowsVoters(ctx, c.Nodes...); err != nil {
			return err
		}
	}
	return nil
}

// Endpoints returns the URLs at which clients reach the nodes.
func (c *Cluster) Endpoints() []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.Endpoint())
	}
	return all
}

// CPU returns the total processor time of the nodes: see [Process.CPU].
func (c *Cluster) CPU() time.Duration {
	var all time.Duration
	for _, n := range c.Nodes {
		all += n.CPU()
	}
	return all
}

// Memory returns the peak memory use of node i: see [Process.Memory].
func (c *Cluster) Memory(i int) int64 { return c.Nodes[i].Memory() }

// Leader waits until [Cluster.FindLeader] succeeds.
func (c *Cluster) Leader(ctx context.Context) (i int, err error) {
	err = c.Await(ctx, "a leader", pollInterval, func(ctx context.Context) (err error) {
		i, err = c.FindLeader(ctx)
		return err
	})
	return i, err
}

// FindLeader returns the index of the leader, or an error unless all running nodes agree on it.
func (c *Cluster) FindLeader(ctx context.Context) (int, error) {
	leader, known := -1, make(map[string]bool)
	var views []string
	for i, n := range c.Nodes {
		if p := n.Current(); p == nil || !p.Running() {
			continue
		}
		s, err := n.status(ctx)
		if err != nil {
			return -1, err
		}
		if s.leads {
			leader = i
		}
		known[s.leader] = true
		views = append(views, fmt.Sprintf("%s knows %s", n.ID, cmp.Or(s.leader, "none")))
	}
	if leader < 0 || len(known) != 1 {
		return -1, fmt.Errorf("no running node is the leader of all: %q", views)
	}
	return leader, nil
}

// Kill kills node i, as in a crash.
func (c *Cluster) Kill(i int) { c.Nodes[i].Kill() }

// Stop shuts node i down gracefully, as a service manager would, and waits for it to exit.
func (c *Cluster) Stop(i int) { c.Nodes[i].Stop(stopGrace) }

// stopGrace exceeds a node's own shutdown timeout.
const stopGrace = time.Minute

// Restart kills node i if it is running, starts it again and waits until it is ready.
func (c *Cluster) Restart(ctx context.Context, i int) error {
	n := c.Nodes[i]
	n.Kill()
	if err := n.Start(); err != nil {
		return err
	}
	return c.Await(ctx, n.ID+" to be ready", pollInterval, n.Ready)
}

// KillAll kills the nodes at the same time.
func (c *Cluster) KillAll() {
	var killing sync.WaitGroup
	for _, n := range c.Nodes {
		if n.Process != nil {
			killing.Go(n.Kill)
		}
	}
	killing.Wait()
}

// Close kills the nodes, since a graceful shutdown would save nothing useful.
func (c *Cluster) Close() error {
	c.KillAll()
	if c.remove == "" {
		return nil
	}
	return os.RemoveAll(c.remove)
}

const (
	// patience is far more than a busy machine needs, even to load ten million keys.
	patience     = 10 * time.Minute
	pollInterval = 20 * time.Millisecond
)

// Await polls until cond returns nil. It gives up if a node has failed.
func (c *Cluster) Await(ctx context.Context, want string, interval time.Duration, cond func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := cond(ctx)
		if err == nil {
			return nil
		}
		if err := c.Failure(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w; last error: %w", want, ctx.Err(), err)
		case <-time.After(interval):
		}
	}
}

// Failure returns an error if a node has exited unexpectedly.
func (c *Cluster) Failure() error {
	for _, n := range c.Nodes {
		if n.Process != nil && n.Failed() {
			return fmt.Errorf("%s has ended: %s", n.ID, n.LastWords())
		}
	}
	return nil
}

// DurableLogStores returns the log stores of a keyval program that survive a restart.
func DurableLogStores(ctx context.Context, program string) ([]string, error) {
	ask := exec.CommandContext(ctx, program, "__complete", "-log-store", "") // as shells do
	ask.Env = environment()
	names, err := ask.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ask, err)
	}
	all := slices.DeleteFunc(strings.Fields(string(names)), func(name string) bool { return name == "inmem" })
	if len(all) == 0 {
		return nil, fmt.Errorf("%s lists no durable log store: %q", ask, names)
	}
	return all, nil
}
