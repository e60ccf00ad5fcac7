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
	all    []result
	config map[string]string // the lines before the benchmarks, such as date and cpu
	tables map[string]string // Markdown tables in the file, by their first cell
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
	f := &results{config: make(map[string]string), tables: tablesIn(string(data))}
	reader := benchfmt.NewReader(bytes.NewReader(data), name)
	for reader.Scan() {
		switch r := reader.Result().(type) {
		case *benchfmt.Result:
			f.all = append(f.all, newResult(r))
			for _, c := range r.Config {
				f.config[c.Key] = string(c.Value)
			}
		case *benchfmt.SyntaxError:
			return nil, r
		}
	}
	if len(f.all) == 0 {
		return nil, fmt.Errorf("%s has no results", name)
	}
	return f, reader.Err()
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
		if key, value, ok := strings.Cut(strings.TrimPrefix(string(part), "/"), "="); ok {
			out.parts[key] = value
		}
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

// about returns the date, the machine and the command.
func (rs *results) about() string {
	return fmt.Sprintf("%s, %s, %s CPUs: %s", rs.config["date"], strings.Join(strings.Fields(rs.config["cpu"]), " "), rs.config["cpus"], rs.config["command"])
}

// selection matches the results that have the given name parts, such as "nodes=3
// clients=64".
type selection struct{ what, parts string }

func (s selection) has(r result) bool {
	for part := range strings.FieldsSeq(s.parts) {
		if key, value, _ := strings.Cut(part, "="); r.parts[key] != value {
			return false
		}
	}
	return r.what == s.what
}

// median returns the median of a figure over the selected results.
func (rs *results) median(s selection, unit string) (float64, bool) {
	var values []float64
	for _, r := range rs.all {
		if v, ok := r.figures[unit]; ok && s.has(r) {
			values = append(values, v)
		}
	}
	if len(values) == 0 {
		return 0, false
	}
	slices.Sort(values)
	return values[len(values)/2], true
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
