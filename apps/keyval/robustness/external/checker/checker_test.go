//go:build linux && long

package checker

import (
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/report"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/apps/keyval/robustness/process"
	totals "github.com/forkbikash/keyval/apps/keyval/robustness/report"
)

var (
	first  = flag.Uint64("seed", 1, "number of the first round")
	rounds = flag.Int("rounds", 1, "how many rounds must be decided")
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// round is one cluster under traffic and faults.
type round struct {
	number   uint64
	workload workload
	length   time.Duration
	only     string // if set, the only fault
	bug      bug    // if set, that of a proxy in front of each node
}

// startFunc is a [process.Workload].
type startFunc func(addrs []string) (finish func(context.Context) error)

func (f startFunc) Start(addrs []string) func(context.Context) error { return f(addrs) }

// run returns the round's history, and what broke apart from that. The nodes' files are in dir.
func (r round) run(t *testing.T, dir string) (reports []report.ClientReport, broken []string) {
	t.Helper()
	o := process.Options{
		Binary: harness.Program(t), Dir: dir, Nodes: 3, Seed: r.number, Length: r.length, Only: r.only,
		Store: []string{"wal", "bolt", "wal", "pebble", "wal"}[r.number%5], Transport: []string{"tcp", "tcp", "grpc", "tcp", "tcp", "grpc", "tls"}[r.number%7],
	}
	o.Workload = startFunc(func(nodes []string) func(context.Context) error {
		addrs, patience := nodes, 3*time.Minute
		if r.bug != nil { // a witness may never get its last event
			addrs, patience = nil, 2*time.Second
			for _, node := range nodes {
				addrs = append(addrs, proxy(t, node, r.bug))
			}
		}
		compaction := []time.Duration{2 * time.Second, 100 * time.Millisecond, 200 * time.Millisecond}[r.number/6%3]
		c, err := startClients(t.Context(), addrs, r.workload, compaction)
		if err != nil {
			t.Fatal(err)
		}
		return func(ctx context.Context) error {
			defer func() { reports = c.reports() }()
			return errors.Join(c.finish(ctx, patience), awaitSameState(ctx, nodes))
		}
	})
	result, err := process.Run(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("round %d: %s on %s and %s: %s", r.number, r.workload.name, o.Store, o.Transport, summarize(reports))
	for _, f := range result.Faults {
		t.Logf("%v to %v: %s %s %s", f.From.Round(time.Millisecond), f.To.Round(time.Millisecond), f.Name, f.On, f.Note)
	}
	for _, why := range result.LeftOut {
		t.Log(why)
	}
	return reports, result.Broken
}

// etcd's checker finds no violation under faults.
func TestFaults(t *testing.T) {
	decided := 0
	for number := *first; decided < *rounds; number++ {
		if undecided := int(number-*first) - decided; undecided > 5+*rounds/10 {
			t.Fatalf("%d rounds were undecided, and only %d decided", undecided, decided)
		}
		dir, err := os.MkdirTemp("", "keyval-checker-round-")
		if err != nil {
			t.Fatal(err)
		}
		r := round{number: number, workload: workloads[number%uint64(len(workloads))], length: 8 * time.Second}
		reports, broken := r.run(t, dir)
		unique := r.workload.traffic.ExpectUniqueRevision()
		outcome := ""
		switch err := judge(reports, unique); {
		case errors.Is(err, errUndecided):
			t.Logf("round %d: %v\nits files are in %s", number, err, dir)
		case err != nil:
			broken = append(broken, err.Error())
			fallthrough
		default:
			decided++
			outcome = "good"
		}
		if len(broken) > 0 {
			outcome = "broken"
			t.Errorf("round %d: %q\nits files are in %s", number, broken, dir)
		}
		if outcome == "good" {
			err = os.RemoveAll(dir)
		} else {
			err = save(filepath.Join(dir, "history"), reports, unique)
		}
		if err := errors.Join(err, count(outcome)); err != nil {
			t.Error(err)
		}
	}
}

// count adds a round to the totals of a long run. An undecided round has no outcome, and is left out.
func count(outcome string) error {
	file := os.Getenv(totals.FiguresEnv)
	if file == "" || outcome == "" {
		return nil
	}
	return totals.AddFigures(file, []totals.Figure{{What: "rounds of etcd's robustness checker", Outcome: outcome, N: 1}})
}

// The checker notices each bug of a proxy, and nothing behind a proxy without one.
func TestControls(t *testing.T) {
	harness.SkipInCI(t)
	const attempts = 10
	for _, c := range []struct {
		name     string
		bug      bug
		workload workload
	}{
		{"stale read", staleRead, puts},
		{"wrong revision", wrongRevision, puts},
		{"lost event", lostEvent, puts},
		{"repeated write", repeatedWrite, puts},
		{"early progress", earlyProgress, kubernetes},
		{"ignored condition", ignoredCondition, kubernetes},
	} {
		t.Run(c.name, func(t *testing.T) {
			for attempt := range uint64(attempts) {
				r := round{number: 1 + attempt, workload: c.workload, length: time.Duration(1+attempt) * time.Second, only: "partition", bug: c.bug}
				reports, _ := r.run(t, t.TempDir())
				if err := judge(reports, c.workload.traffic.ExpectUniqueRevision()); err != nil && !errors.Is(err, errUndecided) {
					t.Logf("noticed: %v", err)
					return
				}
			}
			t.Errorf("%d rounds noticed nothing", attempts)
		})
	}
	t.Run("none", func(t *testing.T) {
		r := round{number: 1, workload: puts, length: time.Second, only: "partition", bug: noBug}
		reports, _ := r.run(t, t.TempDir())
		if err := judge(reports, puts.traffic.ExpectUniqueRevision()); err != nil && !errors.Is(err, errUndecided) {
			t.Error(err)
		}
	})
}
