package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// commitTable is the table that ends the commit benchmark, with the figures of all rounds.
type commitTable struct {
	stores []string
	rows   []commitRow
}

type commitRow struct {
	network, nodes, clients string
	limit                   sample
	cells                   []commitCell // by store
}

type commitCell struct {
	p50, p99 sample
	shared   bool // most rounds say that sharing the machine dominates
}

// readCommitTable merges the tables of all rounds, which follow each other in text. It leaves out the
// local network, for which docs/log-stores.md has the figures.
func readCommitTable(text string) (t commitTable, err error) {
	const firstStore = 4
	var order []string
	rounds := make(map[string][][]string)
	for line := range strings.Lines(strings.ReplaceAll(text, " ", "")) {
		cells := strings.Split(strings.Trim(line, "|\n"), "|")
		if cells[0] == "network" {
			t.stores = cells[firstStore:]
		} else if !strings.HasPrefix(cells[0], "-") && cells[0] != "local" {
			key := strings.Join(cells[:3], " ")
			if rounds[key] = append(rounds[key], cells); len(rounds[key]) == 1 {
				order = append(order, key)
			}
		}
	}
	if len(order) == 0 {
		return t, errors.New("commit.txt has no table")
	}
	for _, key := range order {
		all := rounds[key]
		row := commitRow{network: all[0][0], nodes: all[0][1], clients: all[0][2], limit: sampleOf(all, 3, 0)}
		for i := firstStore; i < firstStore+len(t.stores); i++ {
			shared := slices.DeleteFunc(slices.Clone(all), func(round []string) bool { return !strings.HasSuffix(round[i], "*") })
			row.cells = append(row.cells, commitCell{sampleOf(all, i, 0), sampleOf(all, i, 1), 2*len(shared) > len(all)})
		}
		t.rows = append(t.rows, row)
	}
	return t, nil
}

// sampleOf returns one part of a column whose cells look like "0.39/1.20*".
func sampleOf(rounds [][]string, column, part int) (s sample) {
	for _, round := range rounds {
		v, _ := strconv.ParseFloat(strings.Split(strings.TrimSuffix(round[column], "*"), "/")[part], 64)
		s = append(s, v)
	}
	slices.Sort(s)
	return s
}

// text returns the rows for one client in Markdown, with the durable stores.
func (t commitTable) text() string {
	var b strings.Builder
	line := func(network, nodes, limit string, cell func(i int) string) {
		cells := []string{network, nodes, limit}
		for i, store := range t.stores {
			if store != "inmem" {
				cells = append(cells, cell(i))
			}
		}
		b.WriteString("| " + strings.Join(cells, " | ") + " |\n")
	}
	line("network", "nodes", "limit", func(i int) string { return t.stores[i] })
	line("---", "---:", "---:", func(int) string { return "---:" })
	for _, r := range t.rows {
		if r.clients != "1" {
			continue
		}
		line(r.network, r.nodes, number(r.limit.median()), func(i int) string {
			text := fmt.Sprintf("%s / %s", r.cells[i].p50, r.cells[i].p99)
			if r.cells[i].shared {
				text += ` \*`
			}
			return text
		})
	}
	if strings.Contains(b.String(), `\*`) {
		b.WriteString("\n\\* marks cells that are dominated by the nodes sharing CPUs and a disk. They overstate the latency of separate machines.\n")
	}
	return b.String()
}

// draw writes a chart with a panel for each network and number of clients. The rows of the table
// are in that order, each with three and then five nodes.
func (t commitTable) draw(to string) error {
	panels := make([][]*plot.Plot, 2)
	for i, rows := range slices.Collect(slices.Chunk(t.rows, 2)) {
		p, err := t.panel(rows, i == 0)
		if err != nil {
			return err
		}
		panels[i%2] = append(panels[i%2], p)
	}
	return savePanels(panels, 13*vg.Centimeter, to)
}

// panel draws the p50 of each store as a bar, and the limit as a line.
func (t commitTable) panel(rows []commitRow, legend bool) (*plot.Plot, error) {
	p := plot.New()
	p.Title.Text = fmt.Sprintf("%s, %s clients", rows[0].network, rows[0].clients)
	if rows[0].clients == "1" {
		p.Title.Text = rows[0].network + ", one client"
	}
	p.Y.Label.Text = "p50 in ms"
	p.Legend.Top, p.Legend.Left, p.Legend.TextStyle.Font.Size = true, true, vg.Points(9)
	const width = 4 * vg.Millimeter
	for i, store := range t.stores {
		var values plotter.Values
		for _, r := range rows {
			values = append(values, r.cells[i].p50.median())
		}
		bars, err := plotter.NewBarChart(values, width)
		if err != nil {
			return nil, err
		}
		bars.Color, bars.LineStyle.Width = plotutil.Color(i), 0
		bars.Offset = width * vg.Length(2*i-len(t.stores)+1) / 2
		if p.Add(bars); legend {
			p.Legend.Add(store, bars)
		}
	}
	var sizes []string
	for i, r := range rows {
		sizes = append(sizes, r.nodes+" nodes")
		line, err := plotter.NewLine(plotter.XYs{{X: float64(i) - 0.4, Y: r.limit.median()}, {X: float64(i) + 0.4, Y: r.limit.median()}})
		if err != nil {
			return nil, err
		}
		line.Dashes = []vg.Length{3, 2}
		if p.Add(line); legend && i == 0 {
			p.Legend.Add("limit", line)
		}
	}
	p.NominalX(sizes...)
	p.X.Min, p.X.Max = -0.5, float64(len(rows))-0.5
	if legend {
		p.Y.Max *= 1.3
	}
	return p, nil
}
