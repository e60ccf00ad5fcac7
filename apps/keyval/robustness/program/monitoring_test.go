//go:build long

package program_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/robustness/internal/harness"
	"github.com/forkbikash/keyval/client"
)

// Prometheus scrapes a cluster with the shipped configuration. Each panel has data, and each alert
// fires when its cause occurs, and not before.
func TestMonitoring(t *testing.T) {
	t.Parallel()
	debianTool(t, "prometheus")
	c := newCluster(t, "")
	profiled := freeAddr(t)
	c.found("-metrics-addr=" + profiled)
	c.join(c.nodes[0])
	last := c.node()
	way := openWay(t, last.Raft)
	last.flags = []string{"-raddr-adv=" + way.Addr().String()}
	last.start("-join", c.nodes[0].HTTP)
	p := c.startPrometheus(made)
	busy := c.keepBusy()

	p.awaitAlert("KeyvalNoBackup")
	if r := run(t, "backup", "-endpoints="+c.nodes[1].HTTP, "a.backup"); r.code != 0 {
		t.Fatal(r.stderr)
	}
	await(t, "the end of KeyvalNoBackup", func() error {
		if _, err := p.query(`ALERTS{alertname="KeyvalNoBackup"}`); err == nil {
			return fmt.Errorf("it still fires")
		}
		return nil
	})
	p.expectPanels()
	c.expectProfiles(profiled)
	if firing, err := p.query(`max_over_time(ALERTS{alertstate="firing", alertname!="KeyvalNoBackup"}[10m])`); err == nil {
		t.Fatalf("while all is well there were %v", firing)
	}

	for _, report := range []string{
		`{"name":"/a","keep_seconds":60,"from":"2020-01-01T00:00:00Z","last_gap":"2020-01-02T00:00:00Z","to":"2020-01-03T00:00:00Z"}`,
		`{"name":"/a","verified":"2020-01-03T00:00:00Z"}`,
	} {
		c.nodes[1].awaitAnswer(http.MethodPost, "/archives", report, http.StatusOK, "")
	}
	p.awaitAlert("KeyvalArchiveBehind")
	c.expectDocumented()

	setQuota := func(bytes uint64) {
		t.Helper()
		if a := c.nodes[0].ask(http.MethodPatch, "/settings", fmt.Sprintf(`{"quota_bytes":%d}`, bytes)); a.status != http.StatusOK {
			t.Fatal(a)
		}
	}
	setQuota(c.nodes[0].mustStatus().Usage.StateBytes * 21 / 20)
	p.awaitAlert("KeyvalQuotaShort")
	setQuota(0)
	for i := range 6 {
		to := c.nodes[(i+1)%2].ID
		if r := run(t, "members", "lead", "-endpoints="+c.nodes[0].HTTP, to); r.code != 0 {
			t.Fatal(r.stderr)
		}
	}
	p.awaitAlert("KeyvalLeaderChanges")
	way.close()
	p.awaitAlert("KeyvalMemberSilent")
	kill9(last)
	p.awaitAlert("KeyvalNodeDown")
	kill9(c.nodes[1])
	p.awaitAlert("KeyvalNoLeader")
	p.awaitAlert("KeyvalRequestsFail")
	busy()
	kill9(c.nodes[0])
	if err := c.nodes[0].launch(); err != nil {
		t.Fatal(err)
	}
	p.awaitAlert("KeyvalNotReady")
}

// keepBusy sends every kind of request until stop is called.
func (c *cluster) keepBusy() (stop func()) {
	c.t.Helper()
	var endpoints []string
	for _, n := range c.nodes {
		endpoints = append(endpoints, n.HTTP)
	}
	streams, err := client.New(endpoints, client.Options{Timeout: time.Second})
	if err != nil {
		c.t.Fatal(err)
	}
	quit := make(chan struct{})
	var working sync.WaitGroup
	for _, work := range []func(i int){
		func(i int) {
			_, _ = streams.Put(c.t.Context(), "streamed/key", []byte(fmt.Sprint(i)))
			_, _ = streams.Get(c.t.Context(), "streamed/key")
		},
		func(i int) { _, _ = c.nodes[i%2].do(http.MethodPut, "/key/put", fmt.Sprint(i)) }, // one of the nodes forwards it
		func(int) { _, _ = c.nodes[0].do(http.MethodGet, "/watch?key=put&wait=1s", "") },
	} {
		working.Go(func() {
			for i := 0; ; i++ {
				work(i) // fails once there is no majority
				select {
				case <-quit:
					return
				case <-time.After(20 * time.Millisecond):
				}
			}
		})
	}
	stop = sync.OnceFunc(func() {
		close(quit)
		working.Wait()
		streams.Close()
	})
	c.t.Cleanup(stop)
	return stop
}

// expectPanels runs the queries of each panel of the dashboard.
func (p *prometheus) expectPanels() {
	t := p.cluster.t
	t.Helper()
	asked := 0
	for _, panel := range readDashboard(t).Panels {
		for _, target := range panel.Targets {
			asked++
			expr := strings.NewReplacer("$__rate_interval", "1m", "$instance", ".+").Replace(target.Expr)
			await(t, fmt.Sprintf("data of the panel %q, %s", panel.Title, expr), func() error {
				_, err := p.query(expr)
				return err
			})
		}
	}
	if asked < 30 {
		t.Errorf("the panels ask for %d things", asked)
	}
}

// expectDocumented compares what the nodes serve with docs/reference/metrics.md.
func (c *cluster) expectDocumented() {
	c.t.Helper()
	served := []string{"keyval_certificate_expiry_timestamp_seconds"} // only served if there are certificates
	for _, n := range c.nodes {
		served = append(served, found(`(?m)^# TYPE (keyval_\w+)`, n.ask(http.MethodGet, "/metrics", "").body)...)
	}
	slices.Sort(served)
	served = slices.Compact(served)
	if told := found("(?m)^\\| `(keyval_\\w+)`", readText(c.t, "../../../../docs/reference/metrics.md")); !slices.Equal(told, served) {
		c.t.Errorf("docs/reference/metrics.md has\n%q, and the nodes serve\n%q", told, served)
	}
}

// expectProfiles checks that profiles are served only on their own address.
func (c *cluster) expectProfiles(addr string) {
	c.t.Helper()
	for at, want := range map[string]int{addr: http.StatusOK, c.nodes[0].HTTP: http.StatusNotFound, c.nodes[1].HTTP: http.StatusNotFound} {
		resp, err := c.http.Get("http://" + at + "/debug/pprof/heap")
		if err != nil {
			c.t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			c.t.Errorf("profiles at %s: %s, want %d", at, resp.Status, want)
		}
	}
}

// way is a proxy to an address, which the test can close.
type way struct {
	net.Listener
	mu     sync.Mutex
	conns  []net.Conn
	closed bool
}

func openWay(t *testing.T, to string) *way {
	t.Helper()
	l, err := net.Listen("tcp", freeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	w := &way{Listener: l}
	var serving sync.WaitGroup
	serving.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			on, err := net.Dial("tcp", to)
			if err != nil {
				_ = from.Close()
				continue
			}
			if !w.add(from, on) {
				return
			}
			for _, pair := range [][2]net.Conn{{from, on}, {on, from}} {
				serving.Go(func() {
					_, _ = io.Copy(pair[0], pair[1])
					_, _ = pair[0].Close(), pair[1].Close()
				})
			}
		}
	})
	t.Cleanup(func() {
		w.close()
		serving.Wait()
	})
	return w
}

func (w *way) add(conns ...net.Conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conns = append(w.conns, conns...); w.closed {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
	return !w.closed
}

func (w *way) close() {
	_ = w.Close() // it may be closed already
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for _, conn := range w.conns {
		_ = conn.Close()
	}
}

// debianTool returns a program of Debian's prometheus package, either installed or unpacked.
func debianTool(t *testing.T, name string) string {
	t.Helper()
	if installed, err := exec.LookPath(name); err == nil {
		return installed
	}
	return harness.NeedTool(t, "prometheus/usr/bin/"+name)
}

func TestAlertRules(t *testing.T) {
	t.Parallel()
	promtool := debianTool(t, "promtool")
	for _, args := range [][]string{{"check", "rules", rulesFile}, {"check", "config", scrapeFile}, {"test", "rules", "testdata/alerts.yml"}} {
		if out, err := exec.Command(promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// prometheus is a Prometheus server that scrapes nodes with the shipped configuration.
type prometheus struct {
	cluster *cluster
	addr    string
}

// startPrometheus starts a server that scrapes every second, and shortens the delays of the alerts that
// the test triggers. On a busy machine a response may be late.
func (c *cluster) startPrometheus(made []string) *prometheus {
	c.t.Helper()
	program := debianTool(c.t, "prometheus")
	p := &prometheus{cluster: c, addr: freeAddr(c.t)}
	dir := c.t.TempDir()
	rules := readText(c.t, rulesFile)
	for _, name := range made {
		shorter := regexp.MustCompile(`(?s)(- alert: ` + name + `\n.*?\n +)for: \w+\n`)
		rules = shorter.ReplaceAllString(rules, "${1}for: 3s\n")
	}
	var targets []string
	for _, n := range c.nodes {
		targets = append(targets, strconv.Quote(n.HTTP))
	}
	scrape := strings.ReplaceAll(readText(c.t, scrapeFile), ": 15s", ": 1s")
	scrape = regexp.MustCompile(`targets: \[.*\]`).ReplaceAllString(scrape, "targets: ["+strings.Join(targets, ", ")+"]")
	for name, text := range map[string]string{"keyval.rules.yml": rules, "prometheus.yml": scrape} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
	harness.Start(c.t, filepath.Join(c.logs, "prometheus.log"), program, "--config.file="+filepath.Join(dir, "prometheus.yml"),
		"--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+p.addr, "--log.level=warn")
	return p
}

// sample is one series of a query's result.
type sample struct {
	Metric map[string]string
	Value  [2]any // the time, and the value as text
}

// query runs an instant query. An empty result or a value that is not a number is an error.
func (p *prometheus) query(expr string) (all []sample, err error) {
	resp, err := p.cluster.http.Get("http://" + p.addr + "/api/v1/query?query=" + url.QueryEscape(expr))
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	var answer struct {
		Error string
		Data  struct{ Result []sample }
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, err
	}
	if answer.Error != "" {
		return nil, errors.New(answer.Error)
	}
	for _, s := range answer.Data.Result {
		if s.Value[1] != "NaN" {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return nil, errors.New("there is no data")
	}
	return all, nil
}

// awaitAlert returns once an alert fires.
func (p *prometheus) awaitAlert(name string) {
	p.cluster.t.Helper()
	await(p.cluster.t, name, func() error {
		_, err := p.query(`ALERTS{alertstate="firing", alertname="` + name + `"}`)
		return err
	})
}
