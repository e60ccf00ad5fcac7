//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// dashboard is the part of Grafana's format that holds queries.
type dashboard struct {
	Panels []struct {
		Title   string
		Targets []struct{ Expr, LegendFormat string }
	}
	Templating struct {
		List []struct{ Name, Definition string }
	}
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	if err := json.Unmarshal([]byte(readText(t, dashboardFile)), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// expand replaces variables as Grafana does.
func expand(expr, instances string) string {
	return strings.NewReplacer("$__rate_interval", "5m", "$__range", "1h", "$instance", instances, "$cluster", "c").Replace(expr)
}

// panelSeries lists the labels of each series, for the dashboard's metrics that have labels.
var panelSeries = map[string][][]string{
	"keyval_member":                      {{"member", "a"}, {"member", "b"}},
	"keyval_member_request_errors_total": {{"member", "a"}, {"member", "b"}},
	"keyval_ready":                       {{"check", "leader"}, {"check", "state"}},
	"keyval_commit_seconds":              {{"stage", "total"}, {"stage", "gathered"}, {"stage", "followers"}, {"stage", "disk"}, {"stage", "applied"}},
	"keyval_log_store_seconds":           {{"call", "append", "store", "wal"}},
	"keyval_log_store_errors_total":      {{"call", "append", "store", "wal"}, {"call", "get", "store", "wal"}},
	"keyval_http_requests_total":         {{"route", "/key", "status", "200"}, {"route", "/key", "status", "404"}, {"route", "/txn", "status", "200"}},
	"keyval_http_request_seconds":        {{"route", "/key"}},
	"keyval_stream_operations_total":     {{"kind", "read"}, {"kind", "write"}},
	"keyval_forwarded_requests_total":    {{"result", "answered"}, {"result", "failed"}},
}

// busyNode stores every metric of the dashboard for a node. The first node is the leader.
func (s *scrapes) busyNode(t *testing.T, n scraped, cluster string, i int) {
	t.Helper()
	s.node(n, cluster, always, always)
	for _, metric := range found(`\b((?:keyval|process|go)_\w+)\{`, readText(t, dashboardFile)) {
		family := strings.NewReplacer("_bucket", "", "_sum", "", "_count", "").Replace(metric)
		series := panelSeries[family]
		if series == nil {
			series = [][]string{nil}
		}
		for _, labels := range series {
			switch {
			case metric == "keyval_node_info":
			case metric == "keyval_leader":
				s.add(n, metric, fmt.Sprintf("%dx25", 1-min(i, 1)))
			case strings.HasSuffix(metric, "_bucket"):
				s.add(n, metric, "0+60x25", append(labels, "le", "1")...)
				s.add(n, metric, "0+60x25", append(labels, "le", "+Inf")...)
			default:
				s.add(n, metric, "0+60x25", labels...)
			}
		}
	}
}

// Each panel shows the same data with every kind of service discovery: the same number of series and
// the same values as for an identical cluster with static targets.
func TestDashboardWithEachDiscovery(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	d := readDashboard(t)
	for name, targets := range discoveries {
		t.Run(name, func(t *testing.T) {
			s, static := &scrapes{targets: targets}, &scrapes{targets: discoveries["static"]}
			for i := range 3 {
				s.busyNode(t, s.at(i), "c", i)
				static.busyNode(t, scraped{"", fmt.Sprint("static-", i), fmt.Sprint("10.0.9.", i+1)}, "static", i)
			}
			checks := d.variableChecks()
			for _, panel := range d.Panels {
				for _, target := range panel.Targets {
					got, want := expand(target.Expr, "10.0.0.*"), expand(target.Expr, "10.0.9.*")
					checks[fmt.Sprintf("count(%s) == bool count(%s)", got, want)] = 1
					checks[fmt.Sprintf("abs(sum(%s) - sum(%s)) < bool 1e-6", got, want)] = 1
					if target.LegendFormat == "{{node}}" {
						checks[fmt.Sprintf(`count(%s and on (node) label_replace(vector(1), "node", "keyval-0", "", ""))`, got)] = 1
					}
					if want, known := map[string]int{"Members that answer/answer": 3, "Members that answer/members": 2}[panel.Title+"/"+target.LegendFormat]; known {
						checks[got] = want
					}
				}
			}
			var tests []yamlMap
			for _, expr := range slices.Sorted(maps.Keys(checks)) {
				tests = append(tests, yamlMap{"expr": expr, "eval_time": "20m", "exp_samples": []yamlMap{{"labels": "{}", "value": checks[expr]}}})
			}
			runPromtoolTests(t, yamlMap{"tests": []yamlMap{{"interval": "1m", "input_series": append(s.series, static.series...), "promql_expr_test": tests}}})
		})
	}
}

// variableChecks returns queries with their values: the variables offer the cluster "c", and its three nodes.
func (d dashboard) variableChecks() map[string]int {
	queries := map[string]string{}
	for _, v := range d.Templating.List {
		queries[v.Name] = expand(strings.TrimPrefix(v.Definition, "query_result"), "")
	}
	return map[string]int{
		"count(" + queries["cluster"] + ` and on (cluster) label_replace(vector(1), "cluster", "c", "", ""))`: 1,
		"count(" + queries["instance"] + ")": 3,
	}
}
