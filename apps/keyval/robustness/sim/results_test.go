package sim

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
	"github.com/forkbikash/keyval/apps/keyval/robustness/report"
)

func resultOf(c Config, r *Result, took time.Duration) report.Simulation {
	x := report.Simulation{
		Seed: c.Seed, Nodes: c.Nodes, Minutes: c.Length.Minutes(), Seconds: took.Seconds(),
		Calls: len(r.History.Ops), Faults: r.Faults, Undecided: r.Undecided, Commit: os.Getenv("KEYVAL_SIM_COMMIT"),
	}
	if err := r.Err(); err != nil {
		x.Broken = err.Error()
	}
	return x
}

// results collects the results of many runs, in a file if it has a name.
type results struct {
	file string
	mu   sync.Mutex
	runs []report.Simulation
}

func readResults(t *testing.T, file string) *results {
	t.Helper()
	runs, err := report.ReadSimulations(file)
	if err != nil {
		t.Fatal(err)
	}
	return &results{file: file, runs: runs}
}

func (s *results) has(seed uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.runs, func(r report.Simulation) bool { return r.Seed == seed })
}

func (s *results) add(t *testing.T, r report.Simulation) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.runs = append(s.runs, r)
	if s.file == "" {
		return
	}
	if err := report.AddSimulation(s.file, r); err != nil {
		t.Fatal(err)
	}
}

// String sums them up.
func (s *results) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := report.SumSimulations(s.runs)
	text := fmt.Sprintf("%d runs, %.1f hours in %.0f s each, %d calls, %d faults, %d runs that broke a promise, %d undecided keys, commits %s",
		sum.Runs, sum.Virtual.Hours(), sum.Took.Seconds(), sum.Calls, sum.AllFaults, sum.Broken, sum.Undecided,
		strings.Join(slices.Sorted(maps.Keys(sum.Commits)), " "))
	for _, name := range slices.Sorted(maps.Keys(sum.Faults)) {
		text += fmt.Sprintf("\n%8d %s", sum.Faults[name], name)
	}
	return text
}

// A run passes although a linearizability check timed out, so the totals must say that it did.
func TestResultsCountUndecidedKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "simulations.jsonl")
	for _, keys := range [][]string{{"a", "b"}, nil, {"a"}} {
		r := &Result{Undecided: keys, History: &check.History{}}
		readResults(t, file).add(t, resultOf(Config{}, r, 0))
	}
	if got, want := readResults(t, file).String(), " 3 undecided keys"; !strings.Contains(got, want) {
		t.Errorf("totals = %q, want them to contain %q", got, want)
	}
}
