//go:build unix

// Handovers counts the goroutine and thread wakeups per write, on the leader and on a
// follower, with the line that causes each. Counts hardly depend on the machine's load, so
// they show the effect of a change when timings do not.
//
//	make bench-handovers CLIENTS=64
//
// The nodes are processes of this program that write a Go execution trace. Tracing slows
// them down, so use bench/peers to measure speed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/fleet"
	"github.com/forkbikash/keyval/apps/keyval/load"
	"github.com/forkbikash/keyval/client"
)

func main() {
	if dir := os.Getenv(tracesIn); dir != "" {
		runNode(dir)
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var w work
	flag.IntVar(&w.clients, "clients", 1, "number of clients")
	flag.IntVar(&w.nodes, "nodes", 3, "number of nodes in the cluster")
	flag.BoolVar(&w.share, "go-client", false, "share one Go client among all clients, like the goroutines of one program")
	flag.BoolVar(&w.reads, "reads", false, "count linearizable reads instead of writes")
	flag.StringVar(&w.flags, "flags", "-log-store=wal", "`flags` to pass to the nodes")
	flag.DurationVar(&w.duration, "duration", time.Second, "how long to count")
	flag.IntVar(&w.lines, "lines", 25, "number of lines to show per node")
	flag.Parse()
	err := w.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "handovers:", err)
		os.Exit(1)
	}
}

// work describes the workload to measure.
type work struct {
	clients, nodes, lines int
	reads, share          bool
	flags                 string
	duration              time.Duration
}

func (w work) run(ctx context.Context, to io.Writer) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "handovers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) //nolint:errcheck // temporary
	if err := os.Setenv(tracesIn, dir); err != nil {
		return err
	}
	c, err := fleet.StartCluster(ctx, fleet.Options{
		Program: program, Nodes: w.nodes, Dir: dir, Flags: append(strings.Fields(w.flags), "-log-level=warn"),
	})
	if err != nil {
		return err
	}
	counted, err := w.measure(ctx, c, dir)
	if err := errors.Join(err, c.Close()); err != nil {
		return err
	}
	return w.print(to, counted)
}

// counted holds the counts for one traced node.
type counted struct {
	role       string
	operations int64
	entries    uint64
	*count
}

// measure runs the clients and traces the leader and one follower.
func (w work) measure(ctx context.Context, c *fleet.Cluster, dir string) ([]counted, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return nil, err
	}
	conns, err := w.connect(c.Endpoints())
	if err != nil {
		return nil, err
	}
	defer func() {
		for _, conn := range conns {
			_ = conn.Close() // all responses were read
		}
	}()
	kind := load.Work{Duration: w.duration, Keys: 1000, Prefix: "handovers/", ValueSize: 128}
	if err := load.Fill(ctx, conns, kind, nil); err != nil {
		return nil, err
	}
	if w.reads {
		kind.ReadRatio = 1
	}
	ids := []string{fmt.Sprintf("node%d", leader), fmt.Sprintf("node%d", (leader+1)%w.nodes)}[:min(w.nodes, 2)]
	before, err := lastIndex(ctx, c, leader)
	if err != nil {
		return nil, err
	}
	if err := begin(dir, ids); err != nil {
		return nil, err
	}
	result, err := load.Run(ctx, conns, kind, nil)
	if err != nil {
		return nil, err
	}
	if err := end(dir, ids); err != nil {
		return nil, err
	}
	after, err := lastIndex(ctx, c, leader)
	if err != nil {
		return nil, err
	}
	all := []counted{{role: "leader"}, {role: "follower"}}[:len(ids)]
	for i := range all {
		all[i].operations = result.Reads.Count + result.Writes.Count
		all[i].entries = after - before
		if all[i].count, err = readTrace(filepath.Join(dir, ids[i]+".trace")); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (w work) connect(endpoints []string) ([]load.Conn, error) {
	if !w.share {
		h, err := load.NewHTTP(endpoints, load.HTTPOptions{Consistency: "linearizable"})
		if err != nil {
			return nil, err
		}
		return h.Connect(w.clients), nil
	}
	shared, err := client.New(endpoints, client.Options{})
	if err != nil {
		return nil, err
	}
	return slices.Repeat([]load.Conn{load.Client(shared, client.Linearizable())}, w.clients), nil
}

func lastIndex(ctx context.Context, c *fleet.Cluster, node int) (uint64, error) {
	at := c.Endpoints()[node]
	asked, err := client.New([]string{at}, client.Options{})
	if err != nil {
		return 0, err
	}
	defer asked.Close()
	s, err := asked.Status(ctx, at)
	return s.AppliedIndex, err
}
