package report

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

const (
	figuresFile     = "figures.jsonl"
	simulationsFile = "simulations.jsonl"
	commitsFile     = figuresFile + ".commits" // the Makefile adds a line for each run that adds figures
)

// The files that Publish writes in the documentation directory.
const (
	tallyFile    = "reliability.jsonl"
	overviewFile = "reliability-runs.html"
	tableFile    = "reliability.md"
)

// Publish adds the report in dir to the documentation. It adds the report's totals to
// those of other reports, and writes a page with one line per run. Publishing a report
// again replaces its earlier totals.
func Publish(dir, docs string) error {
	t, runs, err := tallyOf(dir)
	if err != nil {
		return err
	}
	all, err := saveTally(filepath.Join(docs, tallyFile), t)
	if err != nil {
		return err
	}
	if len(runs) > 0 {
		var page bytes.Buffer
		if err := Overview(&page, runs); err != nil {
			return err
		}
		if err := replace(filepath.Join(docs, overviewFile), page.Bytes()); err != nil {
			return err
		}
	}
	return fill(filepath.Join(docs, tableFile), table(all))
}

// displayNames maps the names that package logstoretest uses to descriptions for readers.
var displayNames = map[string]string{
	"cuts":          "power cuts of a log store",
	"torn writes":   "power cuts that tear its last write",
	"disk errors":   "failed writes and syncs",
	"full disk":     "disks that fill up",
	"large batches": "power cuts in large batches",
	"file changes":  "power cuts and errors while a log store changes files",
	"SafeRestart":   "restarts of a log store before a power cut",
	"flipped bits":  "bits flipped in a log store",
}

// table returns a Markdown table with one row per kind of test.
func table(all []Tally) string {
	var lived, virtual Totals
	var times string
	tried := make(map[string]Attempts)
	first, last := all[0].Published, all[0].Published
	for _, t := range all {
		lived.add(t.Real)
		virtual.add(t.Virtual)
		for what, more := range t.Tried {
			tried[what] = Attempts{tried[what].N + more.N, tried[what].Broken + more.Broken}
		}
		if t.Times != "" {
			times = t.Times
		}
		if t.Published.Before(first) {
			first = t.Published
		}
		if t.Published.After(last) {
			last = t.Published
		}
	}
	var b strings.Builder
	period := last.Format(time.DateOnly)
	if from := first.Format(time.DateOnly); from != period {
		period = "from " + from + " to " + period
	}
	fmt.Fprintf(&b, "| %s | how often | promises broken |\n|---|---|---|\n", period)
	row := func(what, howOften string, broken int) {
		fmt.Fprintf(&b, "| %s | %s | %d |\n", what, howOften, broken)
	}
	if lived.Clusters > 0 {
		row("clusters of real processes", lived.text(), lived.Broken)
	}
	if virtual.Clusters > 0 {
		row("clusters in virtual time", virtual.text(), virtual.Broken)
	}
	for _, what := range slices.Sorted(maps.Keys(tried)) {
		row(what, thousands(tried[what].N), tried[what].Broken)
	}
	if times != "" {
		fmt.Fprintf(&b, "\nThe clusters of the last run have [a line each](%s). %s\n", overviewFile, times)
	}
	return b.String()
}

func (l Totals) text() string {
	return fmt.Sprintf("%s, for %s hours, with %s faults and %s calls answered",
		thousands(l.Clusters), humanize.FormatFloat("#,###.#", l.Hours), thousands(l.Faults), thousands(l.Calls))
}

// distinct returns the commits in sorted order, each once.
func distinct(commits []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(commits)))
}

func thousands(n int) string { return humanize.Comma(int64(n)) }

// fill replaces the section of a page that is marked as generated.
func fill(page, text string) error {
	b, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	const begin, end = "<!-- written by soak -publish -->\n", "<!-- end -->"
	head, rest, found := strings.Cut(string(b), begin)
	_, tail, closed := strings.Cut(rest, end)
	if !found || !closed {
		return fmt.Errorf("%s has no section marked as written by soak -publish", page)
	}
	return os.WriteFile(page, []byte(head+begin+text+end+tail), 0o644)
}

// Tally holds the totals of a report. It is one line of a committed file, so that long
// runs still add up after their output is deleted.
type Tally struct {
	Report    string              `json:"report"` // the name of its directory
	Published time.Time           `json:"published"`
	Commits   []string            `json:"commits,omitempty"` // of the real and the virtual clusters
	Real      Totals              `json:"real"`
	Virtual   Totals              `json:"virtual"`
	Tried     map[string]Attempts `json:"tried,omitempty"`    // by kind of test
	TriedAt   []string            `json:"tried_at,omitempty"` // the commits of those tests
	Times     string              `json:"times,omitempty"`    // how long clusters of real processes accepted no writes
}

// Totals holds the totals for a set of clusters.
type Totals struct {
	Clusters int     `json:"clusters"`
	Hours    float64 `json:"hours"`
	Faults   int     `json:"faults"`
	Calls    int     `json:"calls"`  // answered calls
	Broken   int     `json:"broken"` // clusters that violated a guarantee
}

// Attempts counts the faults applied to a log store, or to a node without client writes.
type Attempts struct {
	N      int `json:"n"`
	Broken int `json:"broken"` // faults that led to a violation
}

// tallyOf returns the totals and the runs of a report directory.
func tallyOf(dir string) (Tally, []Run, error) {
	runs, err := Read(dir)
	if err != nil {
		return Tally{}, nil, err
	}
	figures, err := ReadFigures(filepath.Join(dir, figuresFile))
	if err != nil {
		return Tally{}, nil, err
	}
	simulations, err := ReadSimulations(filepath.Join(dir, simulationsFile))
	if err != nil {
		return Tally{}, nil, err
	}
	if len(runs)+len(figures)+len(simulations) == 0 {
		return Tally{}, nil, fmt.Errorf("there is no report in %s", dir)
	}
	triedAt, err := os.ReadFile(filepath.Join(dir, commitsFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Tally{}, nil, err
	}
	path, err := filepath.Abs(dir)
	if err != nil {
		return Tally{}, nil, err
	}
	t := Tally{Report: filepath.Base(path), Published: time.Now().UTC().Truncate(time.Second), Tried: make(map[string]Attempts)}
	for _, r := range runs {
		t.Commits = append(t.Commits, r.Commit)
		t.Real.add(Totals{1, float64(r.Length) / float64(time.Hour.Milliseconds()), len(r.Faults), r.Calls, min(len(r.Broken), 1)})
	}
	if len(runs) > 0 {
		s := sum(runs)
		t.Times = fmt.Sprintf("The longest pause in writes during a run was %s. After the last fault, clusters recovered in %s.", s.Gap, s.Recovery)
	}
	virtual := SumSimulations(simulations)
	t.Virtual = Totals{virtual.Runs, virtual.Virtual.Hours(), virtual.AllFaults, virtual.Calls, virtual.Broken}
	for commit := range virtual.Commits {
		t.Commits = append(t.Commits, commit)
	}
	for f, n := range figures {
		what := cmp.Or(displayNames[f.What], f.What)
		sum := t.Tried[what]
		sum.N += n
		if f.Outcome == "wrong" || f.Outcome == "broken" {
			sum.Broken += n
		}
		t.Tried[what] = sum
	}
	t.Commits, t.TriedAt = distinct(t.Commits), distinct(strings.Fields(string(triedAt)))
	return t, runs, nil
}

func (l *Totals) add(more Totals) {
	l.Clusters += more.Clusters
	l.Hours += more.Hours
	l.Faults += more.Faults
	l.Calls += more.Calls
	l.Broken += more.Broken
}

// saveTally adds t to a file, replacing any earlier line for the same report. It returns
// all tallies.
func saveTally(file string, t Tally) ([]Tally, error) {
	all, err := readLines[Tally](file)
	if err != nil {
		return nil, err
	}
	all = append(slices.DeleteFunc(all, func(old Tally) bool { return old.Report == t.Report }), t)
	var lines bytes.Buffer
	for _, t := range all {
		if err := json.NewEncoder(&lines).Encode(t); err != nil {
			return nil, err
		}
	}
	return all, replace(file, lines.Bytes())
}
