package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/perf/benchfmt"
)

// results holds the contents of a file in Go's benchmark format.
type results struct {
	all     []result
	headers []map[string]string // what tools/scripts/measured.sh wrote above each run: date, commit, command, cpu and cpus
	rounds  int                 // how often the most frequent benchmark was run
	tables  map[string]string   // Markdown tables in the file, by their first cell
	series  []series
}

// result is one benchmark line: the parts of its name, and its figures by unit.
type result struct {
	what    string // the name's first part
	parts   map[string]string
	figures map[string]float64
}

func read(name string) (*results, error) {
	data, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	f := &results{tables: tablesIn(string(data))}
	if f.series, err = seriesIn(string(data)); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	for block := range strings.SplitSeq(string(data), "\n\n") {
		if strings.HasPrefix(block, "date:") {
			f.headers = append(f.headers, parseHeader(block))
		}
	}
	runs := make(map[string]int)
	reader := benchfmt.NewReader(bytes.NewReader(data), name)
	for reader.Scan() {
		switch r := reader.Result().(type) {
		case *benchfmt.Result:
			f.all = append(f.all, newResult(r))
			benchmark, _, _ := strings.Cut(r.Name.String(), "/round=")
			benchmark += " " + r.Values[0].Unit // a round may have a line for each unit
			runs[benchmark]++
			f.rounds = max(f.rounds, runs[benchmark])
		case *benchfmt.SyntaxError:
			return nil, r
		}
	}
	if len(f.all) == 0 || len(f.headers) == 0 {
		return nil, fmt.Errorf("%s has no results or no header", name)
	}
	return f, reader.Err()
}

func parseHeader(text string) map[string]string {
	header := make(map[string]string)
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, ":")
		header[key] = strings.Join(strings.Fields(value), " ")
	}
	return header
}

func tablesIn(text string) map[string]string {
	all, name := make(map[string]string), ""
	for line := range strings.Lines(text) {
		cell, isRow := strings.CutPrefix(line, "|")
		switch {
		case !isRow:
			name = ""
			continue
		case name == "":
			cell, _, _ = strings.Cut(cell, "|")
			name = strings.TrimSpace(cell)
		}
		all[name] += line
	}
	return all
}

func newResult(r *benchfmt.Result) result {
	what, rest := r.Name.Parts()
	out := result{what: string(what), parts: make(map[string]string), figures: make(map[string]float64)}
	for _, part := range rest {
		key, value, _ := strings.Cut(strings.TrimPrefix(string(part), "/"), "=")
		out.parts[key] = value
	}
	for _, v := range r.Values {
		if v.OrigUnit != "" {
			out.figures[v.OrigUnit] = v.OrigValue
		} else {
			out.figures[v.Unit] = v.Value
		}
	}
	return out
}

// conditions lists how, when and where results were measured, with one item for all that share that.
func conditions(all []*results) string {
	var order []string
	commands := make(map[string][]string)
	for _, rs := range all {
		rounds := "One round"
		if rs.rounds > 1 {
			rounds = fmt.Sprintf("%d rounds", rs.rounds)
		}
		for _, h := range rs.headers {
			when := h["date"]
			if h["commit"] != "" {
				when += " at " + h["commit"]
			}
			how := fmt.Sprintf("%s on %s, %s, %s CPUs", rounds, when, h["cpu"], h["cpus"])
			if commands[how] == nil {
				order = append(order, how)
			}
			commands[how] = append(commands[how], "`"+h["command"]+"`")
		}
	}
	var b strings.Builder
	for _, how := range order {
		fmt.Fprintf(&b, "- %s: %s.\n", how, strings.Join(commands[how], ", "))
	}
	return b.String()
}

// selection matches the results that have the given name parts, such as "nodes=3
// clients=64".
type selection struct{ what, parts string }

func (s selection) has(r result) bool {
	for part := range strings.FieldsSeq(s.parts) {
		key, want, _ := strings.Cut(part, "=")
		if got, ok := r.parts[key]; !ok || got != want {
			return false
		}
	}
	return r.what == s.what
}

// A sample holds one figure of each round, in ascending order.
type sample []float64

// sample returns a figure of the selected results.
func (rs *results) sample(s selection, unit string) (values sample) {
	for _, r := range rs.all {
		if v, ok := r.figures[unit]; ok && s.has(r) {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	return values
}

func (s sample) median() float64 {
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

// String returns the median, and the range if the rounds differ.
func (s sample) String() string {
	if number(s[0]) == number(s[len(s)-1]) {
		return number(s[0])
	}
	return fmt.Sprintf("%s (%s–%s)", number(s.median()), number(s[0]), number(s[len(s)-1]))
}

// values returns the sorted, distinct values of a name part in the selected results.
func (rs *results) values(s selection, part string) (all []string) {
	for _, r := range rs.all {
		if v := r.parts[part]; v != "" && s.has(r) && !slices.Contains(all, v) {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b string) int {
		x, errX := strconv.Atoi(a)
		y, errY := strconv.Atoi(b)
		if errX == nil && errY == nil {
			return x - y
		}
		return cmp.Compare(a, b)
	})
	return all
}
