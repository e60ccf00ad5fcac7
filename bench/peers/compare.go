package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// figure is a metric by which peers are compared.
type figure struct {
	name string
	of   func(Measurement) float64
}

func figures(c Case) []figure {
	p50 := figure{"p50 µs", func(m Measurement) float64 { return us(max(m.Reads.P50, m.Writes.P50)) }}
	p90 := figure{"p90 µs", func(m Measurement) float64 { return us(max(m.Reads.P90, m.Writes.P90)) }}
	switch {
	case c.Op == leaderKilled:
		return []figure{{"ms without writes", func(m Measurement) float64 { return float64(m.Silence.Milliseconds()) }}}
	case c.Op == shownStale:
		return []figure{p50, p90, {"% shown by the first read", Measurement.atOnce}}
	case c.isShown():
		return []figure{p50, p90}
	}
	all := []figure{
		{"per second", func(m Measurement) float64 { return m.Reads.PerSecond + m.Writes.PerSecond }},
		p50,
		{"p99 µs", func(m Measurement) float64 { return us(max(m.Reads.P99, m.Writes.P99)) }},
		{"server CPU µs", func(m Measurement) float64 { return us(m.CPU) }},
	}
	if c.Clients == 1 {
		all = slices.Insert(all, 2, p90)
	}
	return all
}

// compare prints the medians of all turns, and each peer's ratio to the first. The time
// until followers show a write gets a separate table.
func compare(to io.Writer, peers []Peer, cases []Case, all []Measurement) error {
	load := slices.DeleteFunc(slices.Clone(cases), Case.isShown)
	shown := slices.DeleteFunc(slices.Clone(cases), func(c Case) bool { return !c.isShown() })
	return errors.Join(
		comparison{"case", peers, load}.print(to, all),
		comparison{"shown by a follower", peers, shown}.print(to, all),
	)
}

// comparison is a table with a row for each figure of its cases, and a column for each
// peer that supports at least one of them.
type comparison struct {
	name  string
	peers []Peer
	cases []Case
}

func (co comparison) print(to io.Writer, all []Measurement) error {
	peers := slices.DeleteFunc(slices.Clone(co.peers), func(p Peer) bool { return !slices.ContainsFunc(co.cases, p.has) })
	if len(peers) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(to, 0, 0, 1, ' ', 0)
	row := func(cells ...string) { _, _ = fmt.Fprintf(w, "| %s\t|\n", strings.Join(cells, "\t| ")) } // Flush returns the error
	head, rule := []string{co.name, "median"}, []string{"---", "---"}
	for i, p := range peers {
		head, rule = append(head, p.Name), append(rule, "---:")
		if i > 0 {
			head, rule = append(head, "ratio"), append(rule, "---:")
		}
	}
	_, _ = fmt.Fprintln(w) // as above
	row(head...)
	row(rule...)
	for _, c := range co.cases {
		for _, f := range figures(c) {
			row(append([]string{c.label(), f.name}, cells(peers, c, f, all)...)...)
		}
	}
	return w.Flush()
}

func (c Case) label() string {
	switch c.Op {
	case shownStale:
		return "stale read, from the answer to the write"
	case shownLinearizable:
		return "linearizable read, from the answer to the write"
	case shownWatch:
		return "watch, from sending the write"
	}
	return fmt.Sprintf("%s, %d nodes, %d clients", strings.TrimPrefix(c.Op, viaTool), c.Nodes, c.Clients)
}

// cells returns a figure for each peer, and its ratio to that of the first peer.
func cells(peers []Peer, c Case, f figure, all []Measurement) (row []string) {
	first := 0.0
	for i, p := range peers {
		value, ratio := "", ""
		if p.has(c) {
			v := median(all, p.Name, c, f.of)
			if i == 0 {
				first = v
			}
			value, ratio = fmt.Sprintf("%.0f", v), fmt.Sprintf("%.2f", v/first)
		}
		row = append(row, value)
		if i > 0 {
			row = append(row, ratio)
		}
	}
	return row
}

func median(all []Measurement, peer string, c Case, of func(Measurement) float64) float64 {
	var values []float64
	for _, m := range all {
		if m.Peer == peer && m.Case == c {
			values = append(values, of(m))
		}
	}
	if len(values) == 0 {
		return 0
	}
	slices.SortFunc(values, cmp.Compare)
	return values[len(values)/2]
}
