package server

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/doctor"
	"github.com/forkbikash/keyval/client/api"
)

// A diagnosis is what each view must show for a fault, at any time and from any member. In
// firstLine, * matches any text.
type diagnosis struct {
	name  string
	fault fault
	after []time.Duration // when to ask; by default, sinceFault
	at    []int           // whom to ask; by default, the first leader and a follower

	firstLine string // of keyval doctor, and the first finding of GET /overview
	title     string // of the web page
	labels    string // of the members on the web page
}

var sinceFault = []time.Duration{0, time.Second, 3 * time.Second, 9 * time.Second, 15 * time.Second, 70 * time.Second}

const (
	allHealthy = "All 3 members are healthy"
	allLabels  = "Healthy, Healthy, Healthy"
)

var diagnoses = []diagnosis{
	{name: "none", title: allHealthy, labels: allLabels},
	{
		name: "follower killed", fault: fault{killed: "2"},
		firstLine: "critical  node2: not responding at http://node2:1: connection refused (no-answer)",
		title:     "node2 is not responding", labels: "Healthy, Healthy, Not responding",
	},
	{
		name: "leader killed", fault: fault{killed: "0", election: 700 * time.Millisecond}, at: []int{1, 2},
		firstLine: "critical  node0: not responding at http://node0:1: connection refused (no-answer)",
		title:     "node0 is not responding", labels: "Not responding, Healthy, Healthy",
	},
	{
		name: "leader killed, election pending", fault: fault{killed: "0", election: time.Hour}, at: []int{1, 2},
		firstLine: "critical  cluster: no leader elected yet: 2 of 3 voters are up (missing: node0) (no-leader)",
		title:     "No leader: writes are unavailable", labels: "Not responding, No leader, No leader",
	},
	{
		name: "both followers killed", fault: fault{killed: "12"}, at: []int{0},
		firstLine: "critical  cluster: no leader: 1 of 3 voters is up (missing: node1, node2), but a majority is 2 (no-leader)",
		title:     "node0 cannot reach any other member", labels: "No leader, Not responding, Not responding",
	},
	{
		name: "leader and follower killed", fault: fault{killed: "02"}, at: []int{1},
		firstLine: "critical  cluster: no leader: 1 of 3 voters is up (missing: node0, node2), but a majority is 2 (no-leader)",
		title:     "node1 cannot reach any other member", labels: "Not responding, No leader, Not responding",
	},
	{
		name: "follower frozen", fault: fault{frozen: "2"},
		firstLine: "critical  node2: not responding at http://node2:1: timed out (no-answer)",
		title:     "node2 is not responding", labels: "Healthy, Healthy, Not responding",
	},
	{
		name: "leader frozen", fault: fault{frozen: "0", election: 2 * time.Second}, at: []int{1, 2},
		firstLine: "critical  node0: not responding at http://node0:1: timed out (no-answer)",
		title:     "node0 is not responding", labels: "Not responding, Healthy, Healthy",
	},
	{
		name: "follower's HTTP address refused", fault: fault{blocks: into(2, httpPort), rejects: true},
		firstLine: "warning   node2: running, but not reachable from here at http://node2:1: connection refused (http-unreachable)",
		title:     "node2 is having HTTP connection problems", labels: "Healthy, Healthy, HTTP blocked",
	},
	{
		name: "follower's HTTP port filtered", fault: fault{blocks: into(2, httpPort)},
		firstLine: "warning   node2: running, but not reachable from here at http://node2:1: timed out (http-unreachable)",
		title:     "node2 is having HTTP connection problems", labels: "Healthy, Healthy, HTTP blocked",
	},
	{
		name: "leader's HTTP port filtered", fault: fault{blocks: into(0, httpPort)}, at: []int{1, 2},
		firstLine: "warning   node0: running, but not reachable from here at http://node0:1: timed out (http-unreachable)",
		title:     "node0 is having HTTP connection problems", labels: "HTTP blocked, Healthy, Healthy",
	},
	{
		name: "follower's Raft address refused", fault: fault{blocks: into(2, raftPort), rejects: true}, at: []int{0, 1, 2},
		firstLine: "warning   node2: node0 and node1 cannot reach its Raft address node2:2: connection refused (raft-unreachable)",
		title:     "node2 is having Raft connection problems", labels: "Healthy, Healthy, Raft blocked",
	},
	{
		name: "follower's Raft traffic filtered both ways", at: []int{0, 1, 2},
		fault:     fault{blocks: func(from, to int, p string) bool { return p == raftPort && (from == 2 || to == 2) }},
		firstLine: "warning   node2: cannot reach any other member over Raft; node0 at node0:2: no response within 1.5s (raft-unreachable)",
		title:     "node2 is having Raft connection problems", labels: "Healthy, Healthy, Raft blocked",
	},
	{
		name: "throttled", fault: fault{throttles: "2"}, after: sinceFault[1:],
		firstLine: "warning   node2: the rate limit refused * requests in the last *s (throttled)",
		title:     "node2 is throttling clients", labels: "Healthy, Healthy, Throttling",
	},
	{
		name: "throttled, and so is the diagnosis", fault: fault{throttles: "1", throttlesAll: true}, after: sinceFault[1:],
		firstLine: "warning   node1: the rate limit refused * requests in the last *s (throttled)",
		title:     "node1 is throttling clients", labels: "Healthy, Throttling, Healthy",
	},
	{
		name: "failing requests", fault: fault{fails: "2"}, after: sinceFault[2:],
		firstLine: "warning   node2: * of * requests failed in the last *s (failing)",
		title:     "node2 is failing requests", labels: "Healthy, Healthy, Failing requests",
	},
	{
		name: "slow disk", fault: fault{write: 100 * time.Millisecond}, after: sinceFault[1:],
		firstLine: "warning   node2: wal takes *ms per write (slow-log)",
		title:     "node2 is writing to disk slowly", labels: "Healthy, Healthy, Slow disk",
	},
	{
		name: "very slow disk", fault: fault{write: 900 * time.Millisecond}, after: sinceFault[1:],
		firstLine: "warning   node2: wal takes *ms per write (slow-log)",
		title:     "node2 is writing to disk slowly", labels: "Healthy, Healthy, Slow disk",
	},
	{
		name: "stalled disk", fault: fault{stall: "the log store is slow: StoreLogs has not returned for 5s"},
		firstLine: "critical  node2: the log store is slow: StoreLogs has not returned for 5s (log-store)",
		title:     "node2 is stalled on disk I/O", labels: "Healthy, Healthy, Disk stalled",
	},
	{
		name: "disk nearly full", fault: fault{diskFull: true},
		firstLine: "warning   node2: the disk of the data directory has 1MiB left* (shortage)",
		title:     "node2 is low on resources", labels: "Healthy, Healthy, Low on resources",
	},
	{
		name: "quota full", fault: fault{quotaFull: true, fails: "012"},
		firstLine: "critical  cluster: the quota of 1MiB is used up (quota-full)",
		title:     "The quota of 1MiB is used up", labels: "Quota full, Quota full, Quota full",
	},
	{
		name: "restarted, catching up", fault: fault{killed: "2", lasts: outage}, after: []time.Duration{outage, outage + time.Second, outage + 3*time.Second},
		firstLine: "warning   node2: started *s ago and is still catching up: * (not-ready)",
		title:     "node2 is not ready", labels: "Healthy, Healthy, Not ready",
	},
	{
		name: "restarted, caught up", fault: fault{killed: "2", lasts: outage}, after: []time.Duration{outage + catchUp, outage + 15*time.Second},
		title: allHealthy, labels: allLabels,
	},
	{
		name: "resumed", fault: fault{frozen: "2", lasts: outage}, after: []time.Duration{outage - time.Second, outage, outage + time.Second},
		title: allHealthy, labels: allLabels,
	},
}

const outage = 2 * time.Minute

// Each fault has one diagnosis, whenever and wherever it is requested.
func TestDiagnosis(t *testing.T) {
	for _, d := range diagnoses {
		if d.after == nil {
			d.after = sinceFault
		}
		if d.at == nil {
			d.at = []int{0, 1}
		}
		for _, after := range d.after {
			for _, at := range d.at {
				t.Run(fmt.Sprintf("%s/%v/node%d", d.name, after, at), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { d.checkDoctor(t, after, at) })
					synctest.Test(t, func(t *testing.T) { d.checkOverview(t, after, at) })
				})
			}
		}
	}
}

func (d diagnosis) checkDoctor(t *testing.T, after time.Duration, at int) {
	c := newSimCluster(t, d.fault)
	c.sleepUntil(after)
	x, err := (&doctor.Client{Transport: simNode{c, outsider}}).Examine(t.Context(), []string{simURL(at)})
	if err != nil {
		t.Fatal(err)
	}
	r := doctor.NewReport()
	x.Diagnose(r)
	r.Finish(nil)
	d.checkFindings(t, "doctor", r.Findings)
}

func (d diagnosis) checkOverview(t *testing.T, after time.Duration, at int) {
	c := newSimCluster(t, d.fault)
	n := simNode{c, at}
	o := &overview{self: n.Cluster().Members[at].Peer, members: n.Cluster, peers: byHTTPAddr{n}, last: new(doctor.Examination)}
	c.sleepUntil(-overviewEvery)
	if got := o.build(t.Context(), true).Health.Title; got != allHealthy {
		t.Fatalf("before the fault, the title is %q", got)
	}
	c.sleepUntil(after)
	began := time.Now()
	got := o.build(t.Context(), true)
	if took := time.Since(began); took >= 8*time.Second {
		t.Errorf("the overview took %v, longer than the web page waits", took)
	}
	var findings []doctor.Finding
	for _, f := range got.Findings {
		findings = append(findings, doctor.Finding{Severity: doctor.Severity(f.Severity), Code: f.Code, Node: f.Node, Message: f.Message})
	}
	d.checkFindings(t, "overview", findings)
	var labels []string
	for _, m := range got.Members {
		labels = append(labels, m.Health.Title)
	}
	severity, _, _ := strings.Cut(cmp.Or(d.firstLine, "ok"), " ")
	if h, labels := got.Health, strings.Join(labels, ", "); h.Title != d.title || h.Severity != severity || labels != d.labels {
		t.Errorf("page:\ngot  %s: %s (%s)\nwant %s: %s (%s)", h.Severity, h.Title, labels, severity, d.title, d.labels)
	}
}

// checkFindings checks the first line, and that no other line blames a healthy member or the network.
func (d diagnosis) checkFindings(t *testing.T, view string, findings []doctor.Finding) {
	t.Helper()
	first := ""
	if len(findings) > 0 {
		first = findings[0].Headline()
	}
	if !regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(d.firstLine), `\*`, ".*") + "$").MatchString(first) {
		t.Errorf("%s:\ngot  %s\nwant %s", view, first, d.firstLine)
	}
	for _, f := range findings {
		network := strings.HasSuffix(f.Code, "-unreachable") || f.Code == "unheard"
		innocent := false
		for i, label := range strings.Split(d.labels, ", ") {
			innocent = innocent || f.Node == simID(i) && (label == "Healthy" || label == "No leader" || label == "Quota full")
		}
		if innocent || network && d.fault.blocks == nil {
			t.Errorf("%s has the wrong finding %s", view, f.Headline())
		}
	}
}

// A node that cannot reach its own advertised address still shows the cluster.
func TestOverviewWithWrongOwnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		diagnosis{
			fault:     fault{blocks: into(2, httpPort), rejects: true},
			firstLine: "warning   node2: running, but not reachable from here * (http-unreachable)",
			title:     "node2 is having HTTP connection problems", labels: "Healthy, Healthy, HTTP blocked",
		}.checkOverview(t, time.Second, 2)
	})
}

// Recent counts cover the last two samples, and say whether the leader changed in that time.
func TestRecentRequests(t *testing.T) {
	var w requestWindow
	start := time.Now()
	counts := func(seconds, n uint64, leader string) requestCounts {
		return requestCounts{at: start.Add(time.Duration(seconds) * time.Second), total: 10 * n, failed: 2 * n, rateLimited: n, leader: leader}
	}
	if got := w.recent(counts(0, 0, "a")); got != nil {
		t.Errorf("got %+v before the first sample", got)
	}
	for i, step := range []struct {
		leader string
		want   api.RecentRequests
	}{
		{"a", api.RecentRequests{Seconds: 2, Total: 20, Failed: 4, RateLimited: 2}},
		{"", api.RecentRequests{Seconds: 7, Total: 70, Failed: 14, RateLimited: 7, LeaderChanged: true}},
		{"a", api.RecentRequests{Seconds: 7, Total: 70, Failed: 14, RateLimited: 7, LeaderChanged: true}},
		{"a", api.RecentRequests{Seconds: 7, Total: 70, Failed: 14, RateLimited: 7}},
	} {
		now := 5 * uint64(i)
		w.advance(counts(now, now, step.leader))
		if got := *w.recent(counts(now+2, now+2, "a")); got != step.want {
			t.Errorf("after %ds: got %+v, want %+v", now+2, got, step.want)
		}
	}
}
