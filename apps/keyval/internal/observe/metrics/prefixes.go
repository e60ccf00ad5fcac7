package metrics

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// maxPrefixes is how many of the largest prefixes have metrics, and how many of the busiest others.
const maxPrefixes = 20

var (
	prefixBytes   = prefixDesc("keyval_prefix_bytes", "The size of the 20 largest and the 20 busiest prefixes, as it counts toward quotas. A scraper sees only those that it may read, unless the node has -metrics-prefixes.")
	prefixKeys    = prefixDesc("keyval_prefix_keys", "The number of keys of each prefix in keyval_prefix_bytes.")
	prefixWrites  = prefixDesc("keyval_prefix_writes_per_second", "The rate of writes to each prefix in keyval_prefix_bytes, over the last minute. It may be an estimate.")
	prefixGrowth  = prefixDesc("keyval_prefix_growth_bytes_per_second", "The growth of each prefix in keyval_prefix_bytes, over the last minute. It may be an estimate.")
	prefixesAtMax = prefixDesc("keyval_full_prefixes", "Prefixes at 90% of their quota, or at their share of the cluster's. Those whose names are hidden have an empty label.")
)

func prefixDesc(name, help string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, []string{"prefix"}, nil)
}

// prefixes is the collector for one scrape, since what it shows depends on who asks.
type prefixes struct {
	read    func() (fsm.UsageReport, []api.PrefixWarning)
	visible func(prefix string) bool
}

// Describe implements [prometheus.Collector].
func (p prefixes) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (p prefixes) Collect(to chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, prefix string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, prefix)
	}
	report, warnings := p.read()
	parts := slices.DeleteFunc(slices.Clone(report.Parts), func(u fsm.PrefixUsage) bool {
		return u.IsKey || !utf8.ValidString(u.Prefix) || !p.visible(u.Prefix)
	})
	slices.SortStableFunc(parts[min(maxPrefixes, len(parts)):], func(a, b fsm.PrefixUsage) int { return cmp.Compare(b.Writes, a.Writes) })
	for i, u := range parts[:min(2*maxPrefixes, len(parts))] {
		if i < maxPrefixes || u.Writes > 0 {
			gauge(prefixBytes, float64(u.Bytes), u.Prefix)
			gauge(prefixKeys, float64(u.Keys), u.Prefix)
			gauge(prefixWrites, u.Writes, u.Prefix)
			gauge(prefixGrowth, u.Growth, u.Prefix)
		}
	}
	full := map[string]float64{"": 0}
	for _, w := range warnings {
		if w.Kind == api.PrefixFull {
			full[w.Redacted(p.visible).Prefix]++
		}
	}
	for prefix, count := range full {
		gauge(prefixesAtMax, count, prefix)
	}
}
