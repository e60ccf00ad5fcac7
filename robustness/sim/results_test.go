package sim

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/robustness/report"
)

func resultOf(c Config, r *Result, took time.Duration) report.Simulation {
	x := report.Simulation{
		Seed: c.Seed, Nodes: c.Nodes, Minutes: c.Length.Minutes(), Seconds: took.Seconds(),
		Calls: len(r.History.Ops), Faults: r.Faults, Commit: os.Getenv("KEYVAL_SIM_COMMIT"),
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
	text := fmt.Sprintf("%d runs, %.1f hours in %.0f s each, %d calls, %d faults, %d runs that broke a promise, commits %s",
		sum.Runs, sum.Virtual.Hours(), sum.Took.Seconds(), sum.Calls, sum.AllFaults, sum.Broken,
		strings.Join(slices.Sorted(maps.Keys(sum.Commits)), " "))
	for _, name := range slices.Sorted(maps.Keys(sum.Faults)) {
		text += fmt.Sprintf("\n%8d %s", sum.Faults[name], name)
	}
	return text
}
