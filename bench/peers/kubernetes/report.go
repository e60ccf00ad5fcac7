package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
)

// A result holds the figures of one case in one turn.
type result struct {
	name    string // in Go's benchmark format, such as Writes/rate=20
	label   string // in the table
	figures []figure
}

// A figure is a measured value. One without a label is left out of the table.
type figure struct {
	value       float64
	unit, label string
}

// A report collects the results of all turns.
type report struct {
	stores []string
	rows   []row
	values map[cell][]float64
}

type row struct{ label, figure string }

type cell struct {
	row
	store string
}

// add records a result and returns it as a line in Go's benchmark format.
func (r *report) add(s store, res result) string {
	if r.values == nil {
		r.values = map[cell][]float64{}
	}
	if !slices.Contains(r.stores, s.name) {
		r.stores = append(r.stores, s.name)
	}
	if s.tls {
		res.label += ", mutual TLS"
	}
	line := fmt.Sprintf("Benchmark%s/tls=%t/store=%s\t1", res.name, s.tls, s.name)
	for _, f := range res.figures {
		line += fmt.Sprintf("\t%s %s", format(f.value), f.unit)
		if f.label == "" {
			continue
		}
		c := cell{row{res.label, f.label}, s.name}
		if !slices.Contains(r.rows, c.row) {
			r.rows = append(r.rows, c.row)
		}
		r.values[c] = append(r.values[c], f.value)
	}
	return line
}

// print writes a Markdown table of the medians, with each store's ratio to the first.
func (r *report) print(to io.Writer) error {
	w := tabwriter.NewWriter(to, 0, 0, 1, ' ', 0)
	line := func(cells []string) { _, _ = fmt.Fprintf(w, "| %s\t|\n", strings.Join(cells, "\t| ")) } // Flush returns the error
	head, rule := []string{"case", "median"}, []string{"---", "---"}
	for i, name := range r.stores {
		head, rule = append(head, name), append(rule, "---:")
		if i > 0 {
			head, rule = append(head, "ratio"), append(rule, "---:")
		}
	}
	_, _ = fmt.Fprintln(w) // as above
	line(head)
	line(rule)
	for _, row := range r.rows {
		line(append([]string{row.label, row.figure}, r.cells(row)...))
	}
	return w.Flush()
}

func (r *report) cells(of row) (all []string) {
	baseline := median(r.values[cell{of, r.stores[0]}])
	for i, name := range r.stores {
		v := median(r.values[cell{of, name}])
		text := format(v)
		if len(r.values[cell{of, name}]) == 0 { // the store lacks the feature
			text = ""
		}
		all = append(all, text)
		switch {
		case i == 0:
		case baseline == 0 || text == "":
			all = append(all, "")
		default:
			all = append(all, fmt.Sprintf("%.2f", v/baseline))
		}
	}
	return all
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// format keeps three significant digits of a small value.
func format(v float64) string {
	switch {
	case v == 0 || v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// latencies collects durations from many goroutines.
type latencies struct {
	mu  sync.Mutex
	all []time.Duration
}

func (l *latencies) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, d)
}

// percentile returns the nearest-rank percentile, or 0 if there are no durations.
func (l *latencies) percentile(p int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.all) == 0 {
		return 0
	}
	slices.Sort(l.all)
	return l.all[(len(l.all)*p+99)/100-1]
}
