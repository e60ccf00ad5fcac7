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

	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/robustness/check"
	"github.com/forkbikash/keyval/robustness/workload"
)

// Config says what is simulated.
type Config struct {
	Seed   uint64
	Nodes  int           // 3 or 5, for instance
	Length time.Duration // of the faults, in virtual time

	// Quiet has clients wait for 3 s between two calls, on average, not for 0.3, and
	// followers may learn of commits later. It takes a third of the time.
	Quiet bool

	// WildClocks lets one node's clock run at a fifth of the speed of the others. Only
	// what is promised without regard to clocks is checked then.
	WildClocks bool

	// Connections carries every request of a client on a connection, as net/http does;
	// else that is only for those that last. It takes twice the time.
	Connections bool

	// Remembered is how many answers the cluster remembers for writes that come again.
	// Zero stands for more than are given while a client waits for one.
	Remembered uint64

	// Faults are the names of those that there are; nil stands for all.
	Faults []string

	// DisksLie makes the disks say that something is synced a second before it is.
	// No cluster can keep its promises on such disks.
	DisksLie bool

	// SnapshotDir is where the nodes keep their snapshots, as the program does. Without
	// one they are in memory, and never damaged.
	SnapshotDir string

	// BareSnapshots keeps them there as hashicorp/raft does, without the mend of their
	// metadata.
	BareSnapshots bool

	// Unguarded turns off the guard of the log stores, as -log-guard=off does.
	Unguarded bool

	// Serve returns what clients and other nodes find by HTTP in place of a node, such as
	// one that breaks a rule. Nil stands for the node itself.
	Serve func(*node.Node) httpapi.Node

	// DisksForgetVotes makes a loss of power take terms and votes, synced or not.
	DisksForgetVotes bool
}

// Result is what came of a run.
type Result struct {
	check.Verdict
	History *check.History
	// Stuck says what did not recover after the faults were over.
	Stuck error
	// Down says which node ended, or did not start, though no fault explains it.
	Down error
	// Events is what happened, in the order of virtual time.
	Events []string
	// Faults is how many there were of each kind.
	Faults map[string]int
}

// patience is for one key, in real time.
const patience = 20 * time.Second

// Run simulates a cluster, in a bubble of its own.
func Run(t *testing.T, config Config) *Result {
	t.Helper()
	r := &Result{}
	synctest.Test(t, func(*testing.T) { r.simulate(config) })
	r.Verdict = r.History.Check(patience)
	return r
}

func (r *Result) simulate(config Config) {
	c := newCluster(config)
	defer func() {
		c.stop()
		r.Events, r.Down = c.events, c.down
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
	if !within(time.Minute, "the cluster does not form", c.found) {
		return
	}
	o := workload.Options{Endpoints: c.endpoints(), Transport: c.client, GRPC: c.etcdClient, Seed: config.Seed, DoubtClocks: config.WildClocks, Cue: c.awaitLeader}
	if config.Quiet {
		o.Pause = 3 * time.Second
	}
	w, err := workload.Start(o)
	if err != nil {
		r.Stuck = err
		return
	}
	r.History = w.History
	r.Faults = c.injectFaults(config.Length)
	w.Stop()
	c.trace("the faults are over")
	within(2*time.Minute, "the cluster does not recover", c.awaitVoters)
	within(2*time.Minute, "the cluster does not settle", w.Settle)
}

// Err says what was wrong with the run, nil if nothing was.
func (r *Result) Err() error {
	var broken error
	if len(r.Violations) > 0 {
		broken = errors.New(r.Verdict.String())
	}
	return errors.Join(r.Stuck, r.Down, broken)
}

// Leave writes what there is to look into a run, to a new directory in dir, which is
// that for temporary files if it is empty: events.txt, history.json, and a page for each
// key whose calls no order explains.
func (r *Result) Leave(t *testing.T, dir string) string {
	t.Helper()
	if dir != "" {
		if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // for all to read
			t.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp(dir, "keyval-sim-")
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil { //nolint:gosec // for all to read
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
		if err := r.History.Picture(&page, v.Key, patience); err != nil {
			t.Error(err)
		}
		write(strings.ReplaceAll(v.Key, "/", "-")+".html", page.Bytes())
	}
	return dir
}
