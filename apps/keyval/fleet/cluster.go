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

// Options say what cluster is started. Program and Nodes are required.
type Options struct {
	Program string   // keyval, or a program of one's own that is made of it
	Nodes   int      // how many
	Flags   []string // of every node, such as -log-store=wal
	Dir     string   // where the nodes have their directories; empty for a temporary one
}

// Cluster is a cluster of keyval.
type Cluster struct {
	nodes  []*node
	client *client.Client
	remove string // a directory that is the cluster's own
}

type node struct {
	id, http string
	args     []string
	log      string
	killed   bool // on purpose
	*Process
}

// StartCluster starts a cluster and returns when all its nodes vote. Close it, also to
// remove a temporary directory.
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

// Endpoints are the HTTP addresses of the nodes.
func (c *Cluster) Endpoints() []string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, "http://"+n.http)
	}
	return all
}

// CPU is the processor time that the nodes have used, as [Process.CPU] has it.
func (c *Cluster) CPU() time.Duration {
	var all time.Duration
	for _, n := range c.nodes {
		all += n.Process.CPU()
	}
	return all
}

// Memory is the most that node i has taken since its start, as [Process.Memory] has it.
func (c *Cluster) Memory(i int) int64 { return c.nodes[i].Memory() }

// Leader returns which node leads, once one does.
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

// Kill ends node i as a crash would.
func (c *Cluster) Kill(i int) {
	c.nodes[i].killed = true
	c.nodes[i].Kill()
}

// Stop ends node i as its service manager would, and waits until it is gone.
func (c *Cluster) Stop(i int) {
	c.nodes[i].killed = true
	c.nodes[i].Process.Stop(stopGrace)
}

// stopGrace is more than a node allows itself.
const stopGrace = time.Minute

// Restart starts node i again after its end, and returns when it has caught up.
func (c *Cluster) Restart(ctx context.Context, i int) (err error) {
	c.Kill(i)
	n := c.nodes[i]
	n.killed = false
	if n.Process, err = Start(n.log, n.cmd.Path, n.args...); err != nil {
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
		stopping.Go(n.Kill) // nobody needs what an orderly end would save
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

// complete says whether all nodes vote and one leads.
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

// startTimeout is far beyond what a busy machine needs, also to read ten million keys.
const startTimeout = 10 * time.Minute

// await returns when cond holds. It gives up when a node ends.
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
			return fmt.Errorf("%w; at last: %w", ctx.Err(), err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// ended is an error when a node has ended by itself.
func (c *Cluster) ended() error {
	for _, n := range c.nodes {
		select {
		case <-n.Exited():
			if !n.killed {
				return fmt.Errorf("%s has ended: %s", n.id, n.lastWords())
			}
		default:
		}
	}
	return nil
}

// DurableLogStores returns the log stores that program has, which is a keyval, and whose nodes can
// come back after their end.
func DurableLogStores(ctx context.Context, program string) ([]string, error) {
	ask := exec.CommandContext(ctx, program, "__complete", "-log-store", "") // as shells do
	ask.Env = environment()
	names, err := ask.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ask, err)
	}
	all := slices.DeleteFunc(strings.Fields(string(names)), func(name string) bool { return name == "inmem" })
	if len(all) == 0 {
		return nil, fmt.Errorf("%s names no log store that is durable: %q", ask, names)
	}
	return all, nil
}
