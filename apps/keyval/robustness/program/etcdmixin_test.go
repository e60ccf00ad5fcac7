//go:build long

package program_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/rafttransport/slowlink"
)

// The unchanged alerts of etcd's mixin fire for each fault of a real cluster, and not without one. Its
// dashboard has data. The test causes each fault for a moment, and promtool evaluates the rules as if
// it had lasted. The state has no file to fragment or to commit slowly, so two alerts are left out.
func TestEtcdMixin(t *testing.T) {
	harness.SkipInCI(t)
	t.Parallel()
	m := startMixin(t)
	c, first, last := m.cluster, m.cluster.nodes[0], m.cluster.nodes[2]

	await(t, "no alert, and data in each panel", func() error {
		c.makeLeader(first)
		alerts := "ALERTS"
		series := m.observe(func() {
			for range 3 {
				began := time.Now()
				if m.put(t.Context(), "small", 10); time.Since(began) > 50*time.Millisecond {
					alerts = `ALERTS{alertname!~".*(Slow|Durations)"}` // the machine is busy, so these may be right
				}
				time.Sleep(100 * time.Millisecond) // for heartbeats
			}
		})
		checks := []promCheck{{Expr: "count by (alertname) (" + alerts + ")"}}
		for _, query := range found(`(?m)^([^#\n].*)$`, readText(t, "testdata/etcd-mixin/dashboard.txt")) {
			query = strings.NewReplacer("$cluster", "etcd", "$__rate_interval", "2m").Replace(query)
			checks = append(checks, hasData("("+query+") >= 0"))
		}
		for _, counter := range []string{"peer_sent", "peer_received", "client_grpc_sent", "client_grpc_received"} {
			checks = append(checks, hasData("rate(etcd_network_"+counter+"_bytes_total[2m]) > 0"))
		}
		return m.evaluate(series, checks...)
	})

	m.expect(func() {
		if err := os.WriteFile(m.pause, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(1300*time.Millisecond, func() { _ = os.Remove(m.pause) })
		m.put(t.Context(), "small", 10)
	}, "etcdHighFsyncDurations warning", "etcdHighFsyncDurations critical", "etcdGRPCRequestsSlow critical")

	m.link.Set(slowlink.Config{Delay: 110 * time.Millisecond})
	m.expect(func() {
		c.makeLeader(first)
		time.Sleep(time.Second)
	}, "etcdMemberCommunicationSlow warning")
	m.link.Set(slowlink.Config{})

	m.expect(func() {
		c.makeLeader(c.nodes[1])
		c.makeLeader(first)
	}, "etcdHighNumberOfLeaderChanges warning")

	m.expect(func() { m.put(t.Context(), time.Now().String(), 1<<20) }, "etcdExcessiveDatabaseGrowth warning")
	c.keyval("settings", fmt.Sprintf("quota_bytes=%d", first.mustStatus().Usage.StateBytes*103/100))
	m.expect(func() {}, "etcdDatabaseQuotaLowSpace critical")

	kill9(last)
	await(t, "the failed requests to a member", func() error {
		series := m.observe(func() { time.Sleep(time.Second) })
		if err := m.evaluate(series, firing("etcdMembersDown warning")); err != nil {
			return err
		}
		return m.evaluate(series[len(c.nodes):], firing("etcdMembersDown warning")) // without "up"
	})

	kill9(c.nodes[1])
	m.expect(func() {
		ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)
		for range 200 {
			m.put(ctx, "small", 10)
		}
	}, "etcdInsufficientMembers critical", "etcdNoLeader critical", "etcdHighNumberOfFailedProposals warning",
		"etcdHighNumberOfFailedGRPCRequests warning", "etcdHighNumberOfFailedGRPCRequests critical")
}

// mixin is a cluster whose metrics a test evaluates with etcd's rules.
type mixin struct {
	*cluster
	promtool string
	kv       pb.KVClient    // of the first node
	pause    string         // while this file exists, all disks hang
	link     *slowlink.Link // leads to the last node
}

func startMixin(t *testing.T) *mixin {
	t.Helper()
	m := &mixin{promtool: debianTool(t, "promtool"), pause: filepath.Join(t.TempDir(), "pause")}
	m.cluster = etcdCluster(t, "pausing:"+m.pause, "http", fastEtcd, "--metrics=extensive")
	m.program = faultyStores(t)
	first, _, last := m.node(), m.node(), m.node()
	var err error
	if m.link, err = slowlink.Listen(last.Raft, slowlink.Config{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.link.Close() })
	last.flags, last.Raft = []string{"--listen-peer-urls=http://" + last.Raft}, m.link.Addr()
	m.begin(m.nodes...)
	m.oneCluster()
	conn, err := grpc.NewClient(first.HTTP, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	m.kv = pb.NewKVClient(conn)
	first.put("small", "0123456789")
	return m
}

// put writes a value of the given size. Only the metrics tell whether it failed.
func (m *mixin) put(ctx context.Context, key string, size int) {
	_, _ = m.kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: make([]byte, size)})
}

// promSeries is a series in the notation of promtool's tests.
type promSeries struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

// A series has a sample every 30 seconds for 30 minutes, which is enough for the slowest alert.
const (
	sampleEvery = 30 * time.Second
	samples     = 60
)

var scrapedSample = regexp.MustCompile(`(?m)^((?:etcd_|grpc_|process_resident)\w+)\{?([^} ]*)\}? (\S+)$`)

// scrape returns the samples of the running nodes, with the labels that Prometheus adds.
func (m *mixin) scrape() map[string]float64 {
	all := map[string]float64{}
	for _, n := range m.running() {
		for _, s := range scrapedSample.FindAllStringSubmatch(n.ask(http.MethodGet, "/metrics", "").body, -1) {
			value, err := strconv.ParseFloat(s[3], 64)
			if err != nil {
				m.t.Fatal(err)
			}
			all[fmt.Sprintf(`%s{job="etcd",instance=%q,%s}`, s[1], n.ID, s[2])] = value
		}
	}
	return all
}

var growing = regexp.MustCompile(`^(\w+_(total|bucket|count|sum)|etcd_mvcc_db_\w+)\{`)

// observe returns series in which counters and the size of the state keep growing as they did during
// f. The first ones are "up", for each node.
func (m *mixin) observe(f func()) (all []promSeries) {
	began, before := time.Now(), m.scrape()
	f()
	after := m.scrape()
	scale := float64(sampleEvery) / float64(time.Since(began))
	for _, n := range m.nodes {
		up := map[bool]int{true: 1}[n.Running()]
		all = append(all, promSeries{fmt.Sprintf(`up{job="etcd",instance=%q}`, n.ID), fmt.Sprintf("%d+0x%d", up, samples)})
	}
	for name, value := range after {
		step := 0.0
		if growing.MatchString(name) {
			step = max(0, value-before[name]) * scale
		}
		all = append(all, promSeries{name, fmt.Sprintf("%f+%fx%d", value, step, samples)})
	}
	return all
}

// promCheck is a query in promtool's tests, with its expected result.
type promCheck struct {
	Expr    string           `json:"expr"`
	At      string           `json:"eval_time"`
	Samples []map[string]any `json:"exp_samples"`
}

func hasData(query string) promCheck {
	return promCheck{Expr: "group(" + query + ")", Samples: []map[string]any{{"labels": "{}", "value": 1}}}
}

// firing checks for an alert, which is a name and a severity.
func firing(alert string) promCheck {
	name, severity, _ := strings.Cut(alert, " ")
	return hasData(fmt.Sprintf(`ALERTS{alertstate="firing",alertname=%q,severity=%q}`, name, severity))
}

// expect causes a fault until the alerts fire. On a busy machine, a short one may go unnoticed.
func (m *mixin) expect(fault func(), alerts ...string) {
	m.t.Helper()
	var checks []promCheck
	for _, a := range alerts {
		checks = append(checks, firing(a))
	}
	await(m.t, strings.Join(alerts, ", "), func() error { return m.evaluate(m.observe(fault), checks...) })
}

// evaluate runs the rules on the series, and the checks at their end.
func (m *mixin) evaluate(series []promSeries, checks ...promCheck) error {
	rules, err := filepath.Abs("testdata/etcd-mixin/rules.yml")
	if err != nil {
		return err
	}
	for i := range checks {
		checks[i].At = (samples * sampleEvery).String()
	}
	test, err := json.Marshal(map[string]any{ // JSON is YAML
		"rule_files": []string{rules}, "evaluation_interval": "2m",
		"tests": []any{map[string]any{"interval": sampleEvery.String(), "input_series": series, "promql_expr_test": checks}},
	})
	if err != nil {
		return err
	}
	name := filepath.Join(m.dir, "mixin.json")
	if err := os.WriteFile(name, test, 0o600); err != nil {
		return err
	}
	if out, err := exec.Command(m.promtool, "test", "rules", name).CombinedOutput(); err != nil {
		m.t.Logf("%s", out)
		return fmt.Errorf("promtool: %w", err)
	}
	return nil
}
