package fleet

import (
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

	"github.com/forkbikash/keyval/client"
)

// Options describes the cluster to start. Program and Nodes are required.
type Options struct {
	Program string   // keyval, or a custom program built from it
	Nodes   int      // how many
	Flags   []string // for every node, such as -log-store=wal
	Dir     string   // the parent of the data directories; empty for a temporary one
}

// Cluster is a cluster of keyval.
type Cluster struct {
	nodes  []*node
	client *client.Client
	remove string // a temporary directory to remove on Close
}

type node struct {
	id, http string
	args     []string
	log      string
	*Process
}

// StartCluster starts a cluster and returns once all its nodes are voters. Close the cluster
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
	web, raft := addrs[:o.Nodes], addrs[o.Nodes:]
	if c.client, err = client.New(web, client.Options{Timeout: time.Second}); err != nil {
		return nil, err
	}
	for i := range o.Nodes {
		n := &node{id: fmt.Sprintf("node%d", i), http: web[i]}
		n.log = filepath.Join(o.Dir, n.id+".log")
		n.args = []string{"-id", n.id, "-haddr", n.http, "-raddr", raft[i]}
		if o.Nodes > 1 {
			n.args = append(n.args, "-join", strings.Join(web, ","), "-bootstrap-expect", strconv.Itoa(o.Nodes))
		}
		n.args = slices.Concat(n.args, o.Flags, []string{filepath.Join(o.Dir, n.id)})
		if n.Process, err = Start(n.log, o.Program, n.args...); err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, n)
	}
	return c, c.await(ctx, c.complete)
}

// Endpoints returns the HTTP addresses of the nodes.
func (c *Cluster) Endpoints() []string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, "http://"+n.http)
	}
	return all
}

// CPU returns the total processor time of the nodes: see [Process.CPU].
func (c *Cluster) CPU() time.Duration {
	var all time.Duration
	for _, n := range c.nodes {
		all += n.Process.CPU()
	}
	return all
}

// Memory returns the peak memory use of node i: see [Process.Memory].
func (c *Cluster) Memory(i int) int64 { return c.nodes[i].Memory() }

// Leader waits for a leader and returns its index.
func (c *Cluster) Leader(ctx context.Context) (i int, err error) {
	err = c.await(ctx, func(ctx context.Context) error {
		members, err := c.client.Members(ctx)
		if err != nil {
			return err
		}
		i = slices.IndexFunc(c.nodes, func(n *node) bool { return n.id == members.Leader })
		if i < 0 {
			return errors.New("there is no leader")
		}
		return nil
	})
	return i, err
}

// Kill kills node i, as in a crash.
func (c *Cluster) Kill(i int) {
	c.nodes[i].Kill()
}

// Stop shuts node i down gracefully, as a service manager would, and waits for it to exit.
func (c *Cluster) Stop(i int) {
	c.nodes[i].Process.Stop(stopGrace)
}

// stopGrace exceeds a node's own shutdown timeout.
const stopGrace = time.Minute

// Restart kills node i if it is running, starts it again and waits until it has caught up.
func (c *Cluster) Restart(ctx context.Context, i int) (err error) {
	c.Kill(i)
	n := c.nodes[i]
	if n.Process, err = Start(n.log, n.Cmd.Path, n.args...); err != nil {
		return err
	}
	return c.await(ctx, func(ctx context.Context) error {
		s, err := c.client.Status(ctx, n.http)
		if err == nil && (!s.CaughtUp || s.Leader == nil) {
			err = errors.New("it is catching up")
		}
		return err
	})
}

// Close stops the nodes.
func (c *Cluster) Close() error {
	var stopping sync.WaitGroup
	for _, n := range c.nodes {
		stopping.Go(n.Kill) // a graceful shutdown would save nothing useful
	}
	stopping.Wait()
	if c.client != nil {
		c.client.Close()
	}
	if c.remove == "" {
		return nil
	}
	return os.RemoveAll(c.remove)
}

// complete returns nil once all nodes are voters and there is a leader.
func (c *Cluster) complete(ctx context.Context) error {
	members, err := c.client.Members(ctx)
	if err != nil {
		return err
	}
	voters := 0
	for _, m := range members.Members {
		if m.Role == "voter" || m.Role == "leader" {
			voters++
		}
	}
	if voters < len(c.nodes) || members.Leader == "" {
		return fmt.Errorf("%d of %d nodes vote", voters, len(c.nodes))
	}
	return nil
}

// startTimeout is far more than a busy machine needs, even to load ten million keys.
const startTimeout = 10 * time.Minute

// await polls until cond returns nil. It gives up if a node exits.
func (c *Cluster) await(ctx context.Context, cond func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := cond(ctx)
		if err == nil {
			return nil
		}
		if err := c.ended(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; last error: %w", ctx.Err(), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// ended returns an error if a node has exited unexpectedly.
func (c *Cluster) ended() error {
	for _, n := range c.nodes {
		if n.Failed() {
			return fmt.Errorf("%s has ended: %s", n.id, n.LastWords())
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
