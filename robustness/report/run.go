package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/forkbikash/keyval/robustness/check"
)

// Run is what came of one run. Times within it are in milliseconds since it began.
type Run struct {
	Seed      uint64    `json:"seed"`
	Commit    string    `json:"commit"`
	Store     string    `json:"store"`
	Transport string    `json:"transport"`
	Nodes     int       `json:"nodes"`
	Began     time.Time `json:"began"`

	Length    int64    `json:"length_ms"`
	Recovery  int64    `json:"recovery_ms"`          // from the end of the last fault until all was well
	Stopped   int64    `json:"stopped_ms,omitempty"` // how long the whole run stood still, which makes its times worthless
	Faults    []Fault  `json:"faults,omitempty"`
	Broken    []string `json:"broken,omitempty"` // promises; a good run has none
	Undecided []string `json:"undecided,omitempty"`
	LeftOut   []string `json:"left_out,omitempty"` // faults that could not be made on that machine, and why
	Evidence  string   `json:"evidence,omitempty"` // where the nodes' output is kept

	Traffic
}

// Fault is something that befell the cluster.
type Fault struct {
	Name string `json:"name"`
	On   string `json:"on"`
	From int64  `json:"from_ms"`
	To   int64  `json:"to_ms"`
	Note string `json:"note,omitempty"`
}

// Traffic is what clients had of the cluster.
type Traffic struct {
	Calls   int      `json:"calls"`          // that were answered
	Unknown int      `json:"unknown"`        // of which no client knows whether they took effect
	Gaps    []Gap    `json:"gaps,omitempty"` // when nobody could write
	Seconds []Second `json:"seconds"`
}

// Gap is a time of at least a second in which no write was acknowledged.
type Gap struct {
	From int64 `json:"from_ms"`
	To   int64 `json:"to_ms"`
}

// Second is the calls that were answered in one second, and how long they took, with
// all tries of the client.
type Second struct {
	Calls  int   `json:"n"`
	Median int64 `json:"p50_ms"`
	Most   int64 `json:"max_ms"`
}

// unavailable is how long nobody may write before it counts.
const unavailable = time.Second

// Measure sums up the calls of a history up to a time.
func Measure(ops []check.Op, until time.Duration) Traffic {
	var t Traffic
	took := make([][]time.Duration, int(until/time.Second)+1)
	written := []time.Duration{0, until}
	for _, o := range ops {
		if o.Outcome == check.Unknown {
			t.Unknown++
		}
		if o.Outcome != check.Done || o.Return > until {
			continue
		}
		t.Calls++
		second := int(o.Return / time.Second)
		took[second] = append(took[second], o.Return-o.Call)
		if len(o.Writes) > 0 {
			written = append(written, o.Return)
		}
	}
	slices.Sort(written)
	for i, at := range written[1:] {
		if before := written[i]; at-before >= unavailable {
			t.Gaps = append(t.Gaps, Gap{before.Milliseconds(), at.Milliseconds()})
		}
	}
	for _, all := range took {
		s := Second{Calls: len(all)}
		if len(all) > 0 {
			slices.Sort(all)
			s.Median, s.Most = all[len(all)/2].Milliseconds(), all[len(all)-1].Milliseconds()
		}
		t.Seconds = append(t.Seconds, s)
	}
	return t
}

const runsFile, pageFile = "runs.jsonl", "index.html"

// Read returns the runs that a directory has. One that was being written when the
// machine stopped is left out.
func Read(dir string) ([]Run, error) {
	b, err := os.ReadFile(filepath.Join(dir, runsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var runs []Run
	for number, line := range bytes.SplitAfter(b, []byte("\n")) {
		if !bytes.HasSuffix(line, []byte("\n")) {
			break
		}
		var r Run
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", filepath.Join(dir, runsFile), number+1, err)
		}
		runs = append(runs, r)
	}
	return runs, nil
}

// Add writes a run to the directory, which it makes if need be, and the page anew.
// One process at a time may do so.
func Add(dir string, r Run) error {
	if err := os.MkdirAll(dir, 0o755); err != nil { //nolint:gosec // a report is for others to read
		return err
	}
	runs, err := Read(dir)
	if err != nil {
		return err
	}
	runs = append(runs, r)
	var lines bytes.Buffer
	for _, r := range runs {
		b, err := json.Marshal(r)
		if err != nil {
			return err
		}
		lines.Write(b)
		lines.WriteByte('\n')
	}
	if err := replace(filepath.Join(dir, runsFile), lines.Bytes()); err != nil {
		return err
	}
	var page bytes.Buffer
	if err := Page(&page, runs); err != nil {
		return err
	}
	return replace(filepath.Join(dir, pageFile), page.Bytes())
}

// replace writes a file so that a reader finds the old one or the new.
func replace(path string, content []byte) error {
	if err := os.WriteFile(path+".new", content, 0o644); err != nil { //nolint:gosec // as above
		return err
	}
	return os.Rename(path+".new", path)
}

// readLines returns what each line of a file has. There may be no file.
func readLines[T any](file string) ([]T, error) {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []T
	for line := range bytes.Lines(content) {
		var one T
		if err := json.Unmarshal(line, &one); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", file, len(all)+1, err)
		}
		all = append(all, one)
	}
	return all, nil
}
