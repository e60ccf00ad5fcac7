package logstoretest

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// Card holds the results of [Scorecard], in the form written to JSON.
type Card struct {
	Measured  string    `json:"measured"` // date
	On        string    `json:"on"`       // operating system and processor
	Seeds     int       `json:"seeds"`
	Cuts      int       `json:"cuts"`
	NoCrashes string    `json:"no_crashes,omitempty"` // why crashes could not be simulated
	Stores    []Verdict `json:"stores"`
}

// Verdict holds the results for one store.
type Verdict struct {
	Name     string        `json:"name"`
	Version  string        `json:"version,omitempty"`
	Volatile bool          `json:"volatile,omitempty"`
	Seconds  int           `json:"seconds"`
	Rules    []RuleResult  `json:"rules"`
	Crashes  []CrashResult `json:"crashes,omitempty"`
	Speeds   []Speed       `json:"speeds,omitempty"`
}

// Outcome is the result of checking a rule.
type Outcome string

// The outcomes.
const (
	Kept   Outcome = "kept"
	Broken Outcome = "broken"
	Lacks  Outcome = "lacks" // the rule covers a feature that the store lacks
)

// RuleResult is a store's result for one rule.
type RuleResult struct {
	Rule    string  `json:"rule"`
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"`
}

// CrashResult is a store's result for one kind of fault, over all seeds.
type CrashResult struct {
	Part     string   `json:"part"`
	Checks   int      `json:"checks"`
	Failures int      `json:"failures"`
	Seeds    []uint64 `json:"seeds,omitempty"` // the seeds that failed
	First    string   `json:"first,omitempty"` // the first failure, with its cause if known
}

// Passed returns the number of checks that passed.
func (c CrashResult) Passed() int { return c.Checks - c.Failures }

// Keeps reports whether the store provides everything that hashicorp/raft relies on: it
// passes Raft's rules, and retains acknowledged data through power cuts, torn writes,
// disk errors and full disks. File corruption is not included.
func (v Verdict) Keeps() bool { return len(v.loses()) == 0 && v.count(true, Broken) == 0 }

// loses returns the kinds of fault after which data was lost or the store did not open.
func (v Verdict) loses() (parts []string) {
	for _, c := range v.Crashes {
		if c.Failures > 0 && c.Part != damagePart {
			parts = append(parts, c.Part)
		}
	}
	return parts
}

func (v Verdict) count(ofRaft bool, outcomes ...Outcome) (n int) {
	raft := make(map[string]bool)
	for _, r := range Rules() {
		raft[r.Name] = r.OfRaft()
	}
	for _, r := range v.Rules {
		for _, o := range outcomes {
			if r.Outcome == o && raft[r.Rule] == ofRaft {
				n++
			}
		}
	}
	return n
}

// Summary returns the verdict in one line, worst finding first.
func (v Verdict) Summary() string {
	var said []string
	if lost := v.loses(); len(lost) > 0 {
		said = append(said, "loses data or fails to open after "+strings.Join(lost, ", "))
	}
	if n := v.count(true, Broken); n > 0 {
		said = append(said, fmt.Sprintf("breaks %d of %d rules that Raft relies on", n, v.count(true, Broken, Kept)))
	}
	if len(said) == 0 {
		said = append(said, "passes all checks that Raft relies on")
	}
	if n := v.count(false, Broken); n > 0 {
		said = append(said, fmt.Sprintf("breaks %d of %d other rules of package logstore", n, v.count(false, Broken, Kept)))
	}
	return strings.Join(said, "; ")
}

// Findings returns the store's failures, most important first: data lost in crashes, then
// broken rules that Raft relies on, then the others.
func (v Verdict) Findings() (all []Finding) {
	for _, c := range v.Crashes {
		if c.Failures > 0 {
			all = append(all, Finding{c.Part, fmt.Sprintf("%d of %d checks failed, with %d seeds: %s", c.Failures, c.Checks, len(c.Seeds), c.First)})
		}
	}
	for _, ofRaft := range []bool{true, false} {
		for i, r := range Rules() {
			if r.OfRaft() == ofRaft && i < len(v.Rules) && v.Rules[i].Outcome == Broken {
				all = append(all, Finding{r.Name, fmt.Sprintf("%s (%s): %s", r.Says, r.Relies, v.Rules[i].Why)})
			}
		}
	}
	return all
}

// Finding is one failure of a store.
type Finding struct{ Name, Text string }

// JSON writes the card as one document.
func (c *Card) JSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "\t")
	e.SetEscapeHTML(false)
	return e.Encode(c)
}

// Text writes a table of all stores, and then the findings for each.
func (c *Card) Text(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(cells ...string) { _, _ = fmt.Fprintln(t, strings.Join(cells, "\t")) } // Flush has the error
	line(append([]string{"store", "Raft's rules", "others"}, crashNames()...)...)
	for _, v := range c.Stores {
		line(append([]string{v.title(), v.kept(true), v.kept(false)}, v.survived()...)...)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := c.speedText(w); err != nil {
		return err
	}
	for _, v := range c.Stores {
		if _, err := fmt.Fprintf(w, "\n%s %s\n", v.title(), v.Summary()); err != nil {
			return err
		}
		for _, f := range v.Findings() {
			if _, err := fmt.Fprintf(w, "  %s: %s\n", f.Name, f.Text); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v Verdict) title() string { return strings.TrimSpace(v.Name + " " + v.Version) }

func (v Verdict) kept(ofRaft bool) string {
	return fmt.Sprintf("%d of %d", v.count(ofRaft, Kept), v.count(ofRaft, Kept, Broken))
}

const damagePart = "flipped bits"

func crashNames() []string {
	return []string{"cuts", "torn writes", "disk errors", "full disk", damagePart}
}

// survived returns a table cell for each of crashNames.
func (v Verdict) survived() (cells []string) {
	for _, name := range crashNames() {
		cell := "–"
		for _, c := range v.Crashes {
			if c.Part == name {
				cell = fmt.Sprintf("%d of %d", c.Passed(), c.Checks)
			}
		}
		cells = append(cells, cell)
	}
	return cells
}
