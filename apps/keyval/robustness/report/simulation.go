package report

import (
	"encoding/json"
	"errors"
	"os"
	"time"
)

// Simulation is the result of running one cluster in virtual time.
type Simulation struct {
	Seed    uint64         `json:"seed"`
	Nodes   int            `json:"nodes"`
	Minutes float64        `json:"minutes"` // virtual time
	Seconds float64        `json:"seconds"` // real time
	Calls   int            `json:"calls"`
	Faults  map[string]int `json:"faults"`
	Commit  string         `json:"commit,omitempty"`
	Broken  string         `json:"broken,omitempty"` // violations
	// Undecided lists the keys whose linearizability check timed out.
	Undecided []string `json:"undecided,omitempty"`
}

// AddSimulation appends s to a file. Several processes may call it concurrently.
func AddSimulation(file string, s Simulation) error {
	line, err := json.Marshal(s)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(file, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(append(line, '\n'))
	return errors.Join(err, f.Close())
}

// ReadSimulations returns the simulations in a file. A missing file is not an error.
func ReadSimulations(file string) ([]Simulation, error) { return readLines[Simulation](file) }

// Simulations holds the totals of many simulations.
type Simulations struct {
	Runs, Calls, AllFaults, Broken int
	// Undecided counts the keys whose linearizability check timed out.
	Undecided int

	Virtual time.Duration
	Took    time.Duration  // average real time per run
	Faults  map[string]int // by name
	Commits map[string]int // number of runs by commit
}

// SumSimulations returns the totals of the given simulations.
func SumSimulations(all []Simulation) Simulations {
	sum := Simulations{Runs: len(all), Faults: make(map[string]int), Commits: make(map[string]int)}
	minutes, seconds := 0.0, 0.0
	for _, s := range all {
		minutes += s.Minutes
		seconds += s.Seconds
		sum.Calls += s.Calls
		sum.Undecided += len(s.Undecided)
		for name, n := range s.Faults {
			sum.Faults[name] += n
			sum.AllFaults += n
		}
		if s.Broken != "" {
			sum.Broken++
		}
		sum.Commits[s.Commit]++
	}
	sum.Virtual = time.Duration(minutes * float64(time.Minute))
	sum.Took = time.Duration(seconds / float64(max(len(all), 1)) * float64(time.Second))
	return sum
}
