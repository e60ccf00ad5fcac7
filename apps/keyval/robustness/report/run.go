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

	"github.com/forkbikash/keyval/apps/keyval/robustness/check"
)

// Run is the result of one run. Its times are in milliseconds since the run began.
type Run struct {
	Seed      uint64    `json:"seed"`
	Commit    string    `json:"commit"`
	Store     string    `json:"store"`
	Transport string    `json:"transport"`
	Nodes     int       `json:"nodes"`
	Began     time.Time `json:"began"`

	Length    int64    `json:"length_ms"`
	Recovery  int64    `json:"recovery_ms"`          // from the end of the last fault until full recovery
	Stopped   int64    `json:"stopped_ms,omitempty"` // how long the run was suspended, which invalidates its times
	Faults    []Fault  `json:"faults,omitempty"`
	Broken    []string `json:"broken,omitempty"` // violations; empty if the run passed
	Undecided []string `json:"undecided,omitempty"`
	LeftOut   []string `json:"left_out,omitempty"` // faults that the machine did not support, and why
	Evidence  string   `json:"evidence,omitempty"` // where the nodes' output is kept

	Traffic
}

// Fault is a fault that was injected into the cluster.
type Fault struct {
	Name string `json:"name"`
	On   string `json:"on"`
	From int64  `json:"from_ms"`
	To   int64  `json:"to_ms"`
	Note string `json:"note,omitempty"`
}

// Traffic summarizes the clients' calls.
type Traffic struct {
	Calls   int      `json:"calls"`          // answered calls
	Unknown int      `json:"unknown"`        // calls with an unknown outcome
	Gaps    []Gap    `json:"gaps,omitempty"` // periods without writes
	Seconds []Second `json:"seconds"`
}

// Gap is a period of at least a second in which no write was acknowledged.
type Gap struct {
	From int64 `json:"from_ms"`
	To   int64 `json:"to_ms"`
}

// Second holds the number of calls answered in one second and their latency, including
// retries.
type Second struct {
	Calls  int   `json:"n"`
	Median int64 `json:"p50_ms"`
	Most   int64 `json:"max_ms"`
}

// unavailable is the shortest period without writes that counts as a gap.
const unavailable = time.Second

// Measure summarizes the calls of a history up to the given time.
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

// Read returns the runs in a directory. It skips a run that was only partly written when
// the machine stopped.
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

// Add adds a run to the directory, which it creates if necessary, and regenerates the
// page. Only one process may call it at a time.
func Add(dir string, r Run) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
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

// replace replaces a file atomically.
func replace(path string, content []byte) error {
	if err := os.WriteFile(path+".new", content, 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// readLines decodes each line of a file as JSON. A missing file is not an error.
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
