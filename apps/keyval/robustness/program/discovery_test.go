//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
)

// discoveries are common kinds of service discovery in Prometheus. Each lists a node's targets by their
// labels other than instance. POD stands for the pod's name, and NS for its namespace.
var discoveries = map[string][]string{
	"static":                  {`job="keyval"`},
	"static, another name":    {`job="stores"`},
	"annotated pods":          {`job="kubernetes-pods",namespace="NS",pod="POD",node="worker"`},
	"annotated services":      {`job="kubernetes-service-endpoints",namespace="NS",service="keyval",node="worker"`, `job="kubernetes-service-endpoints",namespace="NS",service="keyval-peers",node="worker"`},
	"PodMonitor":              {`job="monitoring/stores",namespace="NS",pod="POD"`},
	"ServiceMonitor":          {`job="keyval",namespace="NS",pod="POD",service="keyval"`, `job="keyval-peers",namespace="NS",pod="POD",service="keyval-peers"`},
	"pods of a named cluster": {`job="kubernetes-pods",namespace="NS",pod="POD",cluster="production"`},
}

// Values of series, a minute apart. An incident begins after five minutes.
const (
	always    = "1x25"
	untilThen = "1x4 stale"
	fromThen  = "_x5 1x20"
	failing   = "1x4 0x20"
)

// incidents are events in the three-node cluster "c", with the alerts that must fire.
var incidents = map[string]struct {
	happen func(s *scrapes)
	want   []string
}{
	"nothing": {func(s *scrapes) { s.well(0, 1, 2) }, nil},
	"a node is down": {func(s *scrapes) {
		s.well(0, 1)
		s.lost(failing, 2)
	}, []string{"KeyvalNodeDown"}},
	"the target of a member is gone": {func(s *scrapes) {
		s.well(0, 1)
		s.lost(untilThen, 2)
		s.add(s.at(0), "keyval_member", always, "member", "keyval-2")
	}, []string{"KeyvalNodeDown"}},
	"a node is removed": {func(s *scrapes) {
		s.well(0, 1)
		s.lost(untilThen, 2)
		s.add(s.at(0), "keyval_member", untilThen, "member", "keyval-2")
	}, nil},
	"all nodes are down":   {func(s *scrapes) { s.lost(failing, 0, 1, 2) }, []string{"KeyvalNoLeader", "KeyvalNodeDown"}},
	"all targets are gone": {func(s *scrapes) { s.lost(untilThen, 0, 1, 2) }, []string{"KeyvalNoLeader"}},
	"all nodes move": {func(s *scrapes) {
		s.lost(untilThen, 0, 1, 2)
		for i := range 3 {
			moved := s.at(i)
			moved.ip += "0"
			s.node(moved, "c", fromThen, fromThen)
			s.add(moved, "keyval_member", fromThen, "member", "keyval-2")
		}
	}, nil},
	"the cluster is recovered from one node": {func(s *scrapes) {
		s.lost(untilThen, 1, 2)
		s.node(s.at(0), "c", always, untilThen)
		s.add(s.at(0), "keyval_node_info", fromThen, "cluster", "recovered", "node", "keyval-0")
	}, nil},
	"a recovered cluster has as many elections as the lost one": {func(s *scrapes) {
		s.node(s.at(0), "c", always, untilThen)
		s.add(s.at(0), "keyval_node_info", fromThen, "cluster", "recovered", "node", "keyval-0")
		s.add(s.at(0), "keyval_leader_changes_total", "1 2 3 4 4 1 2 3 4x17")
	}, nil},
	"four leader changes are extrapolated to more": {func(s *scrapes) {
		s.well(0, 1, 2)
		s.add(s.at(0), "keyval_leader_changes_total", "1x4 2 3 4 5x17")
	}, nil},
	"no node knows a leader": {func(s *scrapes) {
		s.well(0, 1, 2)
		for i := range 3 {
			s.add(s.at(i), "keyval_has_leader", failing)
		}
	}, []string{"KeyvalNoLeader"}},
	"a node is upgraded, and its old series is not marked stale": {func(s *scrapes) {
		s.well(0, 1, 2)
		s.add(s.at(0), "keyval_has_leader", always)
		s.add(s.at(0), "keyval_node_info", "1x4", "cluster", "c", "node", "keyval-0", "version", "old")
	}, nil},
	"the cluster is in trouble": {func(s *scrapes) {
		s.well(0, 1, 2)
		leader := s.at(0)
		s.add(leader, "keyval_member_silence_seconds", "0+60x25", "member", "keyval-1")
		s.add(leader, "keyval_leader_changes_total", "0+1x25")
		s.add(leader, "keyval_state_bytes", "95x25")
		s.add(leader, "keyval_quota_bytes", "100x25")
		s.add(leader, "keyval_http_requests_total", "0+10x25", "route", "/key", "status", "503")
		s.add(leader, "process_open_fds", "90x25")
		s.add(leader, "process_max_fds", "100x25")
	}, []string{"KeyvalMemberSilent", "KeyvalLeaderChanges", "KeyvalQuotaShort", "KeyvalRequestsFail", "KeyvalFilesShort"}},
}

// The same alerts fire with every kind of service discovery, even if the job has other targets too.
func TestAlertsWithEachDiscovery(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	for name, targets := range discoveries {
		t.Run(name, func(t *testing.T) {
			var tests []yamlMap
			for name, incident := range incidents {
				s := &scrapes{targets: targets}
				s.neighbors()
				incident.happen(s)
				var fired []yamlMap
				for _, alert := range incident.want {
					fired = append(fired, yamlMap{"labels": fmt.Sprintf("{alertname=%q}", alert), "value": 1})
				}
				tests = append(tests, yamlMap{"name": name, "interval": "1m", "input_series": s.series, "promql_expr_test": []yamlMap{{
					"expr": `group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1h]))`, "eval_time": "20m", "exp_samples": fired,
				}}})
			}
			runPromtoolTests(t, yamlMap{"rule_files": []string{rules}, "evaluation_interval": "1m", "tests": tests})
		})
	}
}

// An alert fires without a break for as long as its cause lasts, although Prometheus forgets other
// targets after a day.
func TestAlertsLastAsLongAsTheirCause(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	// These values are 20 minutes apart. An incident begins after an hour, and the test ends after 52.
	const always, untilThen, fromThen, failing = "1x160", "1x2 stale", "_x3 1x157", "1x2 0x157"
	twoWell := func(s *scrapes) {
		s.node(s.at(0), "c", always, always)
		s.node(s.at(1), "c", always, always)
	}
	allGone := func(s *scrapes) {
		for i := range 3 {
			s.node(s.at(i), "c", untilThen, untilThen)
		}
	}
	incidents := map[string]struct {
		happen func(s *scrapes)
		want   []string
	}{
		"a node stays down": {func(s *scrapes) {
			twoWell(s)
			s.node(s.at(2), "c", failing, untilThen)
		}, []string{"KeyvalNodeDown"}},
		"a pod stays pending, or was scaled away": {func(s *scrapes) {
			twoWell(s)
			s.node(s.at(2), "c", untilThen, untilThen)
			s.add(s.at(0), "keyval_member", always, "member", "keyval-2")
		}, []string{"KeyvalNodeDown"}},
		"a member was gone before Prometheus started": {func(s *scrapes) {
			twoWell(s)
			s.add(s.at(0), "keyval_member_silence_seconds", "60+1200x160", "member", "keyval-2")
		}, []string{"KeyvalNodeDown"}},
		"a member that is not scraped is well": {func(s *scrapes) {
			twoWell(s)
			s.add(s.at(0), "keyval_member", always, "member", "keyval-2")
			s.add(s.at(0), "keyval_member_silence_seconds", "0x160", "member", "keyval-2")
		}, nil},
		"a missing member is removed after 30 hours": {func(s *scrapes) {
			twoWell(s)
			s.node(s.at(2), "c", untilThen, untilThen)
			s.add(s.at(0), "keyval_member", "1x90 stale", "member", "keyval-2")
		}, nil},
		"all nodes stay down": {func(s *scrapes) {
			for i := range 3 {
				s.node(s.at(i), "c", failing, untilThen)
			}
		}, []string{"KeyvalNoLeader", "KeyvalNodeDown"}},
		"all pods stay pending": {allGone, []string{"KeyvalNoLeader"}},
		"a deleted cluster is retired for a day": {func(s *scrapes) {
			allGone(s)
			labels := `{cluster="c"}`
			if strings.Contains(s.targets[0], "cluster=") {
				labels = `{cluster="production",exported_cluster="c"}`
			}
			s.series = append(s.series, map[string]string{"series": "cluster:keyval_node_info:retired" + labels, "values": "_x6 1x72 stale"})
		}, nil},
		"the node that failed first is recovered": {func(s *scrapes) {
			s.node(s.at(0), "c", always, untilThen)
			s.add(s.at(0), "keyval_node_info", fromThen, "cluster", "recovered", "node", "keyval-0")
			s.node(s.at(1), "c", "1x12 stale", "1x12 stale")
		}, nil},
		"a recovered cluster still has a target that is down": {func(s *scrapes) {
			s.node(s.at(0), "c", always, untilThen)
			s.add(s.at(0), "keyval_node_info", fromThen, "cluster", "recovered", "node", "keyval-0")
			s.node(s.at(1), "c", failing, untilThen)
		}, []string{"KeyvalNodeDown"}},
	}
	for name, targets := range discoveries {
		t.Run(name, func(t *testing.T) {
			var tests []yamlMap
			for name, incident := range incidents {
				s := &scrapes{targets: targets}
				incident.happen(s)
				var fired []yamlMap
				for _, alert := range incident.want {
					fired = append(fired, yamlMap{"labels": fmt.Sprintf("{alertname=%q}", alert), "value": 1})
				}
				const firing = `ALERTS{alertstate="firing",alertname!="KeyvalNoBackup"}`
				tests = append(tests, yamlMap{"name": name, "interval": "20m", "input_series": s.series, "promql_expr_test": []yamlMap{
					{"expr": "group by (alertname) (" + firing + ")", "eval_time": "52h", "exp_samples": fired},
					{"expr": "group by (alertname) (count_over_time(" + firing + "[49h]) >= 49 * 3)", "eval_time": "52h", "exp_samples": fired},
				}})
			}
			runPromtoolTests(t, yamlMap{"rule_files": []string{rules}, "evaluation_interval": "20m", "tests": tests})
		})
	}
}

func TestRecoveredClusterDoesNotInheritErrors(t *testing.T) {
	t.Parallel()
	rules, err := filepath.Abs(rulesFile)
	if err != nil {
		t.Fatal(err)
	}
	s := &scrapes{targets: discoveries["static"]}
	s.node(s.at(0), "c", always, untilThen)
	s.add(s.at(0), "keyval_node_info", fromThen, "cluster", "recovered", "node", "keyval-0")
	s.add(s.at(0), "keyval_http_requests_total", "0+10x4 stale", "route", "/key", "status", "503")
	runPromtoolTests(t, yamlMap{"rule_files": []string{rules}, "evaluation_interval": "1m", "tests": []yamlMap{{
		"interval": "1m", "input_series": s.series, "promql_expr_test": []yamlMap{{
			"expr": `group by (cluster) (last_over_time(ALERTS{alertname="KeyvalRequestsFail"}[1h]))`, "eval_time": "20m",
			"exp_samples": []yamlMap{{"labels": `{cluster="c"}`, "value": 1}},
		}},
	}}})
}

type yamlMap = map[string]any

func runPromtoolTests(t *testing.T, tests yamlMap) {
	t.Helper()
	text, err := json.Marshal(tests) // JSON is valid YAML
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "tests.yml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), debianTool(t, "promtool"), "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// scrapes are the series that Prometheus stores with one kind of discovery.
type scrapes struct {
	targets []string
	series  []map[string]string
}

// scraped is a program that Prometheus finds.
type scraped struct{ namespace, pod, ip string }

// at returns a node of the cluster "c".
func (*scrapes) at(i int) scraped {
	return scraped{"default", fmt.Sprintf("keyval-%d", i), fmt.Sprintf("10.0.0.%d", i+1)}
}

// add stores a metric, whose labels are pairs of name and value, once for each target of a program.
func (s *scrapes) add(of scraped, metric, values string, labels ...string) {
	for _, target := range s.targets {
		all := strings.NewReplacer("NS", of.namespace, "POD", of.pod).Replace(target) + fmt.Sprintf(`,instance="%s:11001"`, of.ip)
		for i := 0; i < len(labels); i += 2 {
			name := labels[i]
			if strings.Contains(target, ","+name+"=") {
				name = "exported_" + name
			}
			all += fmt.Sprintf(",%s=%q", name, labels[i+1])
		}
		s.series = append(s.series, map[string]string{"series": metric + "{" + all + "}", "values": values})
	}
}

func (s *scrapes) node(n scraped, cluster, up, info string) {
	s.add(n, "up", up)
	s.add(n, "keyval_node_info", info, "cluster", cluster, "node", n.pod)
}

func (s *scrapes) well(nodes ...int) {
	for _, i := range nodes {
		s.node(s.at(i), "c", always, always)
	}
}

// lost makes the nodes stop responding when the incident begins.
func (s *scrapes) lost(up string, nodes ...int) {
	for _, i := range nodes {
		s.node(s.at(i), "c", up, untilThen)
	}
}

// neighbors adds a busy, healthy cluster. If the job is not named keyval, it also adds two other
// programs: one goes down, and one runs out of file descriptors.
func (s *scrapes) neighbors() {
	other := scraped{"other", "keyval-0", "10.0.1.1"}
	s.node(other, "other", always, always)
	s.add(other, "keyval_has_leader", always)
	s.add(other, "keyval_http_requests_total", "0+10000x25", "route", "/key", "status", "200")
	if strings.HasPrefix(s.targets[0], `job="keyval`) {
		return
	}
	s.add(scraped{"default", "down", "10.0.2.1"}, "up", failing)
	short := scraped{"default", "short", "10.0.2.2"}
	s.add(short, "up", always)
	s.add(short, "process_open_fds", "90x25")
	s.add(short, "process_max_fds", "100x25")
}
