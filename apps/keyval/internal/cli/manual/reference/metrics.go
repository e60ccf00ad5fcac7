package reference

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/metrics"
)

// metricSyntax matches the text of a prometheus.Desc, which has no other way to read its fields.
var metricSyntax = regexp.MustCompile(`fqName: "(keyval_\w+)", help: ("(?:[^"\\]|\\.)+").*variableLabels: \{(.*)\}\}$`)

func (g *generator) metrics() {
	p := g.newPage("metrics.md", "Metrics")
	p.printf("Each node serves these metrics at `GET /metrics`, together with the standard `go_*` and `process_*` metrics. " +
		"Latencies are histograms, names that end in `_total` are counters, and the others are gauges. " +
		"[Operations](../operations.md#monitor-the-cluster) says how to scrape them, and which to look at first.")
	var rows [][]string
	for _, d := range metrics.Descriptions() {
		if m := metricSyntax.FindStringSubmatch(d.String()); m != nil {
			help, err := strconv.Unquote(m[2])
			g.errs = append(g.errs, err)
			rows = append(rows, []string{code(m[1]), codes(strings.Split(m[3], ",")), p.text(help)})
		}
	}
	slices.SortFunc(rows, slices.Compare)
	p.table([]string{"metric", "labels", "description"}, rows)
}
