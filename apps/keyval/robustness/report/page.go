package report

import (
	"cmp"
	"embed"
	"fmt"
	"html/template"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

//go:embed *.html
var texts embed.FS

var pages = template.Must(template.New("").Funcs(template.FuncMap{"seconds": seconds}).ParseFS(texts, "*.html"))

// Page writes an HTML page that shows the runs, failed runs first.
func Page(w io.Writer, runs []Run) error {
	return pages.ExecuteTemplate(w, "page.html", sum(runs))
}

// Overview writes a page with one line per run, small enough to commit to the repository.
func Overview(w io.Writer, runs []Run) error {
	return pages.ExecuteTemplate(w, "overview.html", sum(runs))
}

// summary aggregates all runs.
type summary struct {
	Runs                  []Run
	Bad, Calls, Undecided int
	Faults                int
	Kinds, Pairs          []count // by fault; by log store and transport
	Hours                 string
	Gap, Recovery         string
	Stopped               int      // number of runs that were suspended
	LeftOut               []string // on any machine
	From, To              time.Time
}

type count struct {
	Name string
	N    int
}

func sum(runs []Run) summary {
	s := summary{Runs: slices.SortedFunc(slices.Values(runs), byWorst)}
	kinds, pairs := make(map[string]int), make(map[string]int)
	var length int64
	var gaps, recoveries []int64
	for i, r := range runs {
		if len(r.Broken) > 0 {
			s.Bad++
		}
		s.Calls += r.Calls
		s.Undecided += len(r.Undecided)
		s.Faults += len(r.Faults)
		if r.Stopped > 0 {
			s.Stopped++
		} else {
			gaps, recoveries = append(gaps, r.LongestGap()), append(recoveries, r.Recovery)
		}
		s.LeftOut = append(s.LeftOut, r.LeftOut...)
		length += r.Length
		pairs[r.Store+" on "+r.Transport]++
		for _, f := range r.Faults {
			kinds[f.Name]++
		}
		if i == 0 || r.Began.Before(s.From) {
			s.From = r.Began
		}
		if r.Began.After(s.To) {
			s.To = r.Began
		}
	}
	s.Hours = fmt.Sprintf("%.1f", float64(length)/float64(time.Hour.Milliseconds()))
	s.Kinds, s.Pairs = counts(kinds), counts(pairs)
	s.Gap, s.Recovery = spread(gaps), spread(recoveries)
	slices.Sort(s.LeftOut)
	s.LeftOut = slices.Compact(s.LeftOut)
	return s
}

// byWorst sorts failed runs first, then newest first.
func byWorst(a, b Run) int {
	return cmp.Or(cmp.Compare(min(len(b.Broken), 1), min(len(a.Broken), 1)), b.Began.Compare(a.Began))
}

// spread describes the median, the 90th percentile and the maximum.
func spread(ms []int64) string {
	if len(ms) == 0 {
		return "unknown"
	}
	slices.Sort(ms)
	return fmt.Sprintf("%s (median), %s (90th percentile) and %s at worst",
		seconds(ms[len(ms)/2]), seconds(ms[len(ms)*9/10]), seconds(ms[len(ms)-1]))
}

// LongestGap returns the longest time without an acknowledged write, in milliseconds.
func (r Run) LongestGap() int64 {
	longest := int64(0)
	for _, g := range r.Gaps {
		longest = max(longest, g.To-g.From)
	}
	return longest
}

func counts(of map[string]int) (all []count) {
	for _, name := range slices.Sorted(maps.Keys(of)) {
		all = append(all, count{name, of[name]})
	}
	return all
}

// The dimensions of a chart, in its own units.
const (
	chartWidth = 1000.0
	plotHeight = 80.0 // height of the latency plot
	rowHeight  = 12.0 // height of a fault's row
)

// chart is the drawing of a run: latencies on top, and one row per fault below.
type chart struct {
	Width, Plot, Height float64
	Gaps, Faults        []bar
	Median, Most        template.HTMLAttr // points of a line
}

type bar struct {
	X, Y, Width float64
	Color       string
	Text        string
}

// colors distinguishes faults that stop a process, pause it, or affect the network or the
// disk.
var colors = map[string]string{
	"kill": "#c0392b", "kill all": "#8e1b10", "restart": "#e67e22", "pause": "#d4ac0d",
	"partition": "#2471a3", "bad links": "#5dade2", "resets": "#76448a",
}

// Chart draws the run.
func (r Run) Chart() chart { //nolint:revive // only the page's template calls it
	c := chart{Width: chartWidth, Plot: plotHeight, Height: plotHeight + rowHeight*float64(len(r.Faults)+1)}
	scale := chartWidth / float64(max(r.Length, 1))
	span := func(from, to int64) bar {
		x := min(float64(from)*scale, chartWidth)
		return bar{X: x, Width: max(1, min(float64(to)*scale, chartWidth)-x)}
	}
	for _, g := range r.Gaps {
		b := span(g.From, g.To)
		b.Text = "writes were unavailable for " + seconds(g.To-g.From)
		c.Gaps = append(c.Gaps, b)
	}
	for i, f := range r.Faults {
		b := span(f.From, f.To)
		b.Y, b.Color = plotHeight+rowHeight*float64(i+1), colors[f.Name]
		if b.Color == "" {
			b.Color = "#1e8449"
		}
		b.Text = strings.TrimSpace(fmt.Sprintf("%s %s, %s %s", f.Name, f.On, seconds(f.To-f.From), f.Note))
		c.Faults = append(c.Faults, b)
	}
	c.Median = r.line(scale, func(s Second) int64 { return s.Median })
	c.Most = r.line(scale, func(s Second) int64 { return s.Most })
	return c
}

// line draws latencies on a logarithmic scale, from a millisecond to ten seconds.
func (r Run) line(scale float64, of func(Second) int64) template.HTMLAttr {
	const decades = 4
	var points []string
	for i, s := range r.Seconds {
		if s.Calls == 0 {
			continue
		}
		x := min((float64(i)+0.5)*1000*scale, chartWidth)
		y := plotHeight * (1 - min(math.Log10(float64(max(of(s), 1)))/decades, 1))
		points = append(points, fmt.Sprintf("%.1f,%.1f", x, y))
	}
	return template.HTMLAttr(`points="` + strings.Join(points, " ") + `"`)
}

func seconds(ms int64) string { return fmt.Sprintf("%.1f s", float64(ms)/1000) }

// Strip draws the run's faults and gaps on one line, 100 units wide, with one path per
// color.
func (r Run) Strip() []stroke { //nolint:revive // only the page's template calls it
	drawn := r.Chart()
	paths := make(map[string]string)
	add := func(color string, b bar) {
		paths[color] += fmt.Sprintf("M%.0f 4h%.0f", b.X/10, max(b.Width/10, 1))
	}
	for _, b := range drawn.Gaps {
		add("#ccc", b)
	}
	for _, b := range drawn.Faults {
		add(b.Color, b)
	}
	var all []stroke
	// Gaps, which are the lightest, are drawn first.
	for _, color := range slices.Backward(slices.Sorted(maps.Keys(paths))) {
		all = append(all, stroke{color, paths[color]})
	}
	return all
}

// stroke is the part of a strip that has one color.
type stroke struct{ Color, Path string }
