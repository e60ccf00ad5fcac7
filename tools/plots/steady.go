package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"image/color"
	"math"
	"slices"
	"strconv"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/plotutil"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

const steadyFile = "steady.txt"

// steadyValues are the sizes that make bench-steady measures.
var steadyValues = []column{{"16 KiB", "value=16KiB"}, {"512 KiB", "value=512KiB"}}

func steady(parts ...string) selection { return selection{"Steady", strings.Join(parts, " ")} }

// steadyLoad names a size of values and its rate.
func steadyLoad(f *results, value column) string {
	return fmt.Sprintf("%s, %s/s", value.head, strings.Join(f.values(steady(value.parts), "rate"), ", "))
}

// steadyText returns the chart and the tables of the steady state in Markdown.
func steadyText(f *results) (string, error) {
	three, err := steadyTable(f, "nodes=3")
	if err != nil {
		return "", err
	}
	five, err := steadyTable(f, "nodes=5")
	return "![Write latency over time for each log store, with the truncations marked](bench/steady.svg)\n\n" +
		"The chart shows the slowest write at each moment on three nodes, in the round with the median stall. " +
		"Dashed lines mark the leader's truncations. The table is for three nodes too, with times in milliseconds:\n\n" +
		three + "\n<details><summary>Five nodes</summary>\n\n" + five + "\n</details>\n", err
}

func steadyTable(f *results, nodes string) (string, error) {
	text := "| writes | store | p50 | p99 | p99 between truncations | longest stall | disk KiB per write |\n|---|---|---:|---:|---:|---:|---:|\n"
	for _, value := range steadyValues {
		for _, store := range f.values(steady(), "store") {
			s := steady(nodes, value.parts, "store="+store)
			if len(f.sample(s, "p50-ms")) == 0 {
				return "", fmt.Errorf("%s has no results for %s", steadyFile, s.parts)
			}
			cells := []string{steadyLoad(f, value), store}
			for _, unit := range []string{"p50-ms", "p99-ms", "quiet-p99-ms", "stall-ms", "disk-B/write"} {
				switch figure := f.sample(s, unit); {
				case len(figure) == 0:
					cells = append(cells, "n/a")
				case unit == "disk-B/write":
					cells = append(cells, number(figure.median()/1024))
				default:
					cells = append(cells, figure.String())
				}
			}
			text += "| " + strings.Join(cells, " | ") + " |\n"
		}
	}
	return text, nil
}

// A series is a line that the flag -steady.series prints.
type series struct {
	Name        string    `json:"series"`
	Step        float64   `json:"step_us"`
	Slowest     []float64 `json:"slowest_us"`
	Truncations []float64 `json:"truncations_us"`
}

func seriesIn(text string) (all []series, err error) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, `{"series":`) {
			var s series
			if err := json.Unmarshal([]byte(line), &s); err != nil {
				return nil, err
			}
			all = append(all, s)
		}
	}
	return all, nil
}

// drawSteady draws a panel for each size of values and each store. Those of a size share their scale.
func drawSteady(f *results, to string) error {
	var panels [][]*plot.Plot
	for _, value := range steadyValues {
		var row []*plot.Plot
		low, high := math.Inf(1), 0.0
		for i, store := range f.values(steady(), "store") {
			name := "/store=" + store + "/nodes=3/" + value.parts + "/"
			rounds := slices.DeleteFunc(slices.Clone(f.series), func(s series) bool { return !strings.Contains(s.Name, name) })
			if len(rounds) == 0 {
				return fmt.Errorf("%s has no series for %s", steadyFile, name)
			}
			slices.SortFunc(rounds, func(a, b series) int { return cmp.Compare(slices.Max(a.Slowest), slices.Max(b.Slowest)) })
			p, err := rounds[len(rounds)/2].panel(plotutil.Color(i))
			if err != nil {
				return err
			}
			p.Title.Text = store + ": " + steadyLoad(f, value)
			row, low, high = append(row, p), min(low, p.Y.Min), max(high, p.Y.Max)
		}
		for _, p := range row {
			p.Y.Min, p.Y.Max = low/1.5, high*1.5
		}
		row[0].Y.Label.Text = "ms"
		panels = append(panels, row)
	}
	for _, p := range panels[len(panels)-1] {
		p.X.Label.Text = "seconds"
	}
	return savePanels(panels, 16*vg.Centimeter, to)
}

func (s series) panel(c color.Color) (*plot.Plot, error) {
	points := make(plotter.XYs, len(s.Slowest))
	for i, slowest := range s.Slowest {
		points[i] = plotter.XY{X: float64(i) * s.Step / 1e6, Y: slowest / 1e3}
	}
	line, err := plotter.NewLine(points)
	if err != nil {
		return nil, err
	}
	line.Color = c
	var ticks plot.ConstantTicks
	for _, v := range []float64{0.1, 0.3, 1, 3, 10, 30, 100, 300, 1000, 3000, 10000} {
		ticks = append(ticks, plot.Tick{Value: v, Label: strconv.FormatFloat(v, 'f', -1, 64)})
	}
	p := plot.New()
	p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, ticks
	p.Add(truncationMarks(s.Truncations), line)
	return p, nil
}

// truncationMarks draws a vertical line at each time, which is in microseconds.
type truncationMarks []float64

func (m truncationMarks) Plot(c draw.Canvas, p *plot.Plot) {
	style := draw.LineStyle{Color: color.Gray{Y: 90}, Width: 0.5, Dashes: []vg.Length{3, 2}}
	toX, _ := p.Transforms(&c)
	for _, at := range m {
		x := min(toX(at/1e6), c.Max.X)
		c.StrokeLine2(style, x, c.Min.Y, x, c.Max.Y)
	}
}
