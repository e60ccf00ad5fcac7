package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/apps/keyval/robustness/workload"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// Config describes a simulation.
type Config struct {
	Seed   uint64
	Nodes  int           // 3 or 5, for instance
	Length time.Duration // how long to inject faults, in virtual time

	// Quiet makes clients wait 3 s between calls on average instead of 0.3 s, and lets
	// followers learn of commits later. The run takes a third of the time.
	Quiet bool

	// ClockDrift runs one node's clock at a fifth of the speed of the others. Only the
	// guarantees that do not depend on clocks are checked.
	ClockDrift bool

	// Connections sends every client request over a connection, through net/http.
	// Otherwise only streaming requests use connections. The run takes twice as long.
	Connections bool

	// Remembered is the number of responses that the cluster keeps for idempotent retries.
	// Zero selects more than the cluster sends while a client waits for one.
	Remembered uint64

	// Slow runs episodes of slowness in which a majority stays healthy, and checks liveness. Its
	// faults and clients replace the usual ones.
	Slow bool

	// Archive runs an archiver, and checks what can be restored. A run with Slow has none.
	Archive bool

	// KeepSlowLeader is as in [node.Config].
	KeepSlowLeader bool

	// ExitOnPause makes the nodes of a run with Slow exit if a write takes a few seconds.
	ExitOnPause bool

	// Faults lists the names of the faults to inject. Nil means all.
	Faults []string

	// DisksLie makes disks acknowledge a sync one second before the data is durable. No
	// cluster can keep its guarantees on such disks.
	DisksLie bool

	// SnapshotDir is the directory in which nodes store snapshots, as the keyval program
	// does. If it is empty, snapshots are kept in memory and are never damaged.
	SnapshotDir string

	// BareSnapshots uses hashicorp/raft's own file snapshot store, without keyval's fix
	// for its metadata.
	BareSnapshots bool

	// Unguarded turns off the guard of the log stores, as -log-guard=off does.
	Unguarded bool

	// Serve returns what to serve over HTTP in place of a node, such as a wrapper that
	// breaks a rule. If it is nil, the node itself is served.
	Serve func(*node.Node) httpapi.Node

	// DisksForgetVotes makes a power loss erase terms and votes, even synced ones.
	DisksForgetVotes bool
}

// Result is the outcome of a run.
type Result struct {
	check.Verdict
	History *check.History
	// Stuck describes what did not recover after the faults ended.
	Stuck error
	// Down describes a node that exited or failed to start although no fault explains it.
	Down error
	// Events is the trace of the run, in order of virtual time.
	Events []string
	// Faults counts the injected faults by name.
	Faults map[string]int
}

// searchTimeout limits the linearizability check of one key, in real time.
const searchTimeout = 20 * time.Second

// Run simulates a cluster in its own synctest bubble.
func Run(t *testing.T, config Config) *Result {
	t.Helper()
	r := &Result{}
	synctest.Test(t, func(*testing.T) { r.simulate(config) })
	if !config.Slow {
		reported := r.Violations
		r.Verdict = r.History.Check(searchTimeout)
		r.Violations = append(r.Violations, reported...)
	}
	return r
}

func (r *Result) simulate(config Config) {
	c := newCluster(config)
	defer func() {
		c.stop()
		r.Events, r.Down, r.Violations = c.events, c.down, c.broken
	}()
	r.History = &check.History{}
	within := func(limit time.Duration, what string, do func(context.Context) error) bool {
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		if err := do(ctx); err != nil {
			r.Stuck = fmt.Errorf("%s: %w", what, err)
			c.trace("stuck: %v", r.Stuck)
		}
		return r.Stuck == nil
	}
	if !within(time.Minute, "the cluster did not form", c.bootstrap) {
		return
	}
	if config.Slow {
		within(time.Minute, "the clients did not start", func(ctx context.Context) error {
			p, err := c.startProbes(ctx)
			defer p.close()
			if err == nil {
				r.Faults = c.injectSlowness(config.Length, p)
			}
			return err
		})
		return
	}
	o := workload.Options{Endpoints: c.endpoints(), Transport: c.client, GRPC: c.etcdClient, Seed: config.Seed, ClockDrift: config.ClockDrift, Cue: c.awaitLeader}
	if config.Quiet {
		o.Pause = 3 * time.Second
	}
	if config.Archive {
		a, err := c.startArchiving()
		if r.Stuck = err; err != nil {
			return
		}
		defer func() {
			if r.Stuck == nil {
				within(5*time.Minute, "the archive is wrong", a.check)
			}
			a.stop()
		}()
	}
	w, err := workload.Start(o)
	if err != nil {
		r.Stuck = err
		return
	}
	r.History = w.History
	stopHolding := c.holdLeases()
	r.Faults = c.injectFaults(config.Length)
	stopHolding()
	w.Stop()
	c.trace("the faults are over")
	within(2*time.Minute, "the cluster did not recover", c.awaitVoters)
	within(2*time.Minute, "the cluster did not settle", w.Settle)
	within(2*time.Minute, "a purge was not finished", c.awaitPurged)
}

// Err returns the failures of the run, or nil if it passed.
func (r *Result) Err() error {
	var broken error
	if len(r.Violations) > 0 {
		broken = errors.New(r.Verdict.String())
	}
	return errors.Join(r.Stuck, r.Down, broken)
}

// Save saves the files needed to debug a run: events.txt, history.json, and an HTML page
// for each key that is not linearizable. It writes them to a new directory in dir, or in
// the temporary directory if dir is empty, and returns its path.
func (r *Result) Save(t *testing.T, dir string) string {
	t.Helper()
	if dir != "" {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp(dir, "keyval-sim-")
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Error(err)
		}
	}
	write("events.txt", []byte(r.Err().Error()+"\n\n"+strings.Join(r.Events, "\n")+"\n"))
	history, err := json.Marshal(r.History)
	if err != nil {
		t.Error(err)
	}
	write("history.json", history)
	for _, v := range r.Violations {
		if v.Key == "" {
			continue
		}
		var page bytes.Buffer
		if err := r.History.Visualize(&page, v.Key, searchTimeout); err != nil {
			t.Error(err)
		}
		write(strings.ReplaceAll(v.Key, "/", "-")+".html", page.Bytes())
	}
	return dir
}
