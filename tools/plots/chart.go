package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
)

// A chart has one line for each value of the name part series. Its points are the values
// of the part x.
type chart struct {
	name, from, title string
	selection
	series, x string
	xLabel    string
	unit      string
	yLabel    string
	scale     float64 // factor for the figures; 0 means none
}

var charts = []chart{
	{
		name: "peers", from: "peers.txt", title: "Durable writes a second, three nodes",
		selection: selection{"Peers", "op=write nodes=3"}, series: "peer", x: "clients", xLabel: "clients",
		unit: "writes/s", yLabel: "writes a second",
	},
	{
		name: "clients", from: "clusters.txt", title: "Median latency with more and more clients, log store wal",
		selection: selection{"Growth", "nodes=3 value=128"}, series: "store", x: "clients", xLabel: "clients",
		unit: "p50-µs", yLabel: "milliseconds", scale: 1e-3,
	},
	{
		name: "values", from: "clusters.txt", title: "Commits a second with longer and longer values, log store wal",
		selection: selection{"Growth", "nodes=3 clients=64"}, series: "store", x: "value", xLabel: "bytes",
		unit: "writes/s", yLabel: "writes a second",
	},
	{
		name: "recovery", from: "recovery.txt", title: "How long a node needs to start, by the writes in its log",
		selection: selection{what: "Recovery"}, series: "keys", x: "writes", xLabel: "writes",
		unit: "recovery-ms", yLabel: "seconds", scale: 1e-3,
	},
}

func (c chart) points(f *results, s selection) (points plotter.XYs) {
	for _, value := range f.values(s, c.x) {
		x, err := strconv.ParseFloat(value, 64)
		y, ok := f.median(selection{s.what, s.parts + " " + c.x + "=" + value}, c.unit)
		if err == nil && ok {
			points = append(points, plotter.XY{X: x, Y: y})
		}
	}
	if c.scale != 0 {
		for i := range points {
			points[i].Y *= c.scale
		}
	}
	return points
}

func (c chart) draw(f *results, to string) error {
	p := plot.New()
	p.Title.Text = c.title + "\n" + f.about()
	p.Title.TextStyle.Font.Size = vg.Points(9) // the command may be long
	p.Title.Padding = vg.Points(8)
	p.X.Label.Text, p.Y.Label.Text = c.xLabel, c.yLabel
	p.X.Scale, p.Y.Min = plot.LogScale{}, 0
	p.Legend.Top, p.Legend.Left = true, true
	p.Add(plotter.NewGrid())
	ticks := make(map[float64]string)
	for i, value := range f.values(c.selection, c.series) {
		points := c.points(f, selection{c.what, c.parts + " " + c.series + "=" + value})
		if len(points) == 0 {
			continue
		}
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		line.Color, dots.Color, dots.Shape = plotutil.Color(i), plotutil.Color(i), plotutil.Shape(i)
		line.Width = vg.Points(1.5)
		p.Add(line, dots)
		p.Legend.Add(c.label(value), line, dots)
		for _, at := range points {
			ticks[at.X] = strconv.FormatFloat(at.X, 'f', -1, 64)
		}
	}
	if len(ticks) == 0 {
		fmt.Printf("%s has no results for the chart %s: leaving it unchanged\n", c.from, c.name)
		return nil
	}
	var marks plot.ConstantTicks
	for _, at := range slices.Sorted(maps.Keys(ticks)) {
		marks = append(marks, plot.Tick{Value: at, Label: ticks[at]})
	}
	p.X.Tick.Marker = marks
	p.X.Max *= 1.4 // room for the last label
	return p.Save(22*vg.Centimeter, 11*vg.Centimeter, to)
}

func (c chart) label(value string) string {
	if _, err := strconv.Atoi(value); err == nil {
		return value + " " + c.series
	}
	return value
}
