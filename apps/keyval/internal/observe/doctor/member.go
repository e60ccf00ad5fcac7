package doctor

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/lazyregexp"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/sizing"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// slowWrite is the log write latency above which writes are noticeably delayed.
	slowWrite = 25 * time.Millisecond
	// minOpenFiles is the open file limit below which fewer than two thousand remain for connections.
	minOpenFiles = 4096
	// minRefusals is how many recent requests must be refused or fail to be worth reporting.
	minRefusals = 10
)

// judge adds the problems that a member reports about itself.
func (m *Member) judge(r *Report) {
	if report := m.vanished(); report != "" { // it explains all else
		r.advise("directory-vanished", m.ID, report)
		return
	}
	m.judgeReadiness(r)
	m.judgeUsage(r)
	if recent := m.recent(); recent.RateLimited >= minRefusals && !isThrottled(m.Err) {
		r.add("throttled", m.ID, "the rate limit refused %d requests in the last %ds", recent.RateLimited, recent.Seconds)
	}
	if problem := m.slowLog(); problem != "" {
		r.add("slow-log", m.ID, "%s", problem)
	}
	if m.Diagnostics != nil {
		m.judgeDiagnostics(r)
	}
}

// vanished returns the member's report that its data directory has vanished, or "". Such a member
// answers over HTTP, but takes no part in Raft.
func (m *Member) vanished() string {
	if m.Readiness != nil {
		for _, c := range m.Readiness.Checks {
			if c.Name == "data_directory" && !c.OK {
				return c.Reason
			}
		}
	}
	return ""
}

// slowLog describes how the member's log store is slow, or returns "" if it is not.
func (m *Member) slowLog() string {
	if d := m.Diagnostics; d != nil && d.Yielded != "" {
		return "gave up leadership, and its disk has not recovered: " + d.Yielded
	}
	if mean := m.log.mean(); mean > slowWrite {
		return fmt.Sprintf("%s takes %v per write", m.Status.LogStore, mean.Round(time.Millisecond))
	}
	return ""
}

// recent returns the member's recent request counts, which are zero if unknown.
func (m *Member) recent() api.RecentRequests {
	if m.Status == nil || m.Status.Usage == nil || m.Status.Usage.Requests == nil {
		return api.RecentRequests{}
	}
	return *m.Status.Usage.Requests
}

func (m *Member) judgeReadiness(r *Report) {
	if m.Readiness != nil {
		for _, c := range m.Readiness.Checks {
			switch {
			case c.OK || c.Name == "leader": // reported for the cluster as a whole
			case c.Name == "member" && m.Joining:
			case c.Name == "state" && len(m.Status.DivergedFrom) > 0:
				r.advise("state", m.ID, c.Reason)
			case c.Name == "state":
				r.add("state", m.ID, "%s", c.Reason)
			case c.Name == "log_store":
				r.add("log-store", m.ID, "%s", c.Reason)
			case c.Name == "forwarding":
				r.add("not-ready", m.ID, "%s", c.Reason)
				r.last().Remedy = "check the firewalls between this member and the leader, and the leader's advertised address"
			case c.Name == "caught_up" && !m.Status.CaughtUp:
				r.add("not-ready", m.ID, "started %v ago and is still catching up: %s", m.uptime(), c.Reason)
			case c.Name == "caught_up":
				r.add("not-ready", m.ID, "%s", c.Reason)
				r.last().Remedy = "use other members until it has caught up: keyval members shows its progress"
			default:
				r.add("not-ready", m.ID, "%s", c.Reason)
			}
		}
	}
	// A member that agrees with the majority stays ready, and the one that diverged reports it.
	// Without readiness data, fall back to the status.
	if m.Readiness == nil && len(m.Status.DivergedFrom) > 0 {
		r.add("state", m.ID, "state differs from that of %s", list(m.Status.DivergedFrom))
	}
}

func (m *Member) judgeUsage(r *Report) {
	u := m.Status.Usage
	if u == nil {
		return
	}
	for _, w := range u.WarningDetails {
		switch {
		case w.Code == api.WarningQuota, w.Member != "": // these concern the cluster, or a silent member
		case w.Code == api.WarningClaimed:
			r.warn("claimed", m.ID, w)
		default:
			r.warn("shortage", m.ID, w)
		}
	}
	if u.EtcdBytes > 0 {
		r.add("etcd-files", m.ID, "etcd's files from before the conversion take %s", size(u.EtcdBytes))
	}
	if u.SetAsideBytes > 0 {
		r.add("set-aside", m.ID, "the files that keyval rejoin has set aside take %s", size(u.SetAsideBytes))
	}
	if u.OpenFilesLimit > 0 && u.OpenFilesLimit < minOpenFiles {
		r.add("few-files", m.ID, "the open file limit, which includes connections, is only %d", u.OpenFilesLimit)
	}
	if d := m.Diagnostics; d != nil && !sizing.Fits(u.QuotaBytes, d.MemoryLimitBytes) {
		r.add("quota-over-memory", m.ID, "the quota is %s, which is more than half of its %s of memory", size(u.QuotaBytes), size(d.MemoryLimitBytes))
		r.last().Remedy = sizing.Remedy(d.MemoryLimitBytes)
	}
}

func size(n uint64) string { return bytesize.Format(int64(min(n, 1<<62))) }

func (m *Member) judgeDiagnostics(r *Report) {
	d := m.Diagnostics
	// A snapshot that is due may take two intervals to start, and more time to write.
	if limit := 3*d.SnapshotIntervalSeconds + 60; d.SnapshotDueSeconds > limit {
		last := "none has been taken yet"
		if d.Snapshot != nil && d.Snapshot.At != nil {
			last = fmt.Sprintf("the last one is %v old", d.AnsweredAt.Sub(*d.Snapshot.At).Round(time.Minute))
		}
		r.add("snapshot-overdue", m.ID, "a snapshot has been due for %v; %s", time.Duration(d.SnapshotDueSeconds)*time.Second, last)
	}
	if d.MemoryLimitBytes > 0 && d.MemoryBytes > d.MemoryLimitBytes/10*9 {
		r.add("memory", m.ID, "using %s of its %s memory limit", size(d.MemoryBytes), size(d.MemoryLimitBytes))
	}
	for _, c := range d.Certificates {
		judgeCertificate(r, m.ID, c, d.AnsweredAt)
	}
	var open []string
	for _, p := range d.Ports {
		if p.GrantsRoot {
			r.add("peer-port-root", m.ID, "%s can act as root", peerPortUsers(p))
		}
		if !p.Authenticated && !address.IsLoopback(p.Address) {
			open = append(open, p.Name+" at "+p.Address)
		}
	}
	if len(open) > 0 {
		r.add("open-port", m.ID, "open without authentication: %s", strings.Join(open, ", "))
		if len(open) == 1 && strings.HasPrefix(open[0], "metrics") {
			r.last().Remedy = "restrict it to the network of your metrics collector, or scrape the HTTP port as a user with the metrics permission"
		}
	}
}

// peerPortUsers describes who can use a port that grants root.
func peerPortUsers(p api.Port) string {
	if p.Authenticated {
		return "clients and nodes share a CA, so a client that reaches the peer port " + p.Address + " with a certificate that is also valid for servers"
	}
	return "the peer port " + p.Address + " has no authentication, so a client that reaches it"
}

func judgeCertificate(r *Report, nodeID string, c api.Certificate, now time.Time) {
	what, end := "the "+c.Port+" certificate", c.NotAfter
	if a := c.AuthorityNotAfter; a != nil && !a.After(end) {
		what, end = "the CA of "+what, *a
	}
	code := "certificate-ends"
	switch left := end.Sub(now); {
	case left <= 0:
		code = "certificate-ended"
		r.add(code, nodeID, "%s expired on %s", what, end.Format(time.DateOnly))
	case left < end.Sub(c.NotBefore)/10:
		r.add(code, nodeID, "%s expires on %s", what, end.Format(time.DateOnly))
	default:
		return
	}
	if c.Renewed {
		r.last().Remedy = "automatic renewal has not happened: check the log of " + nodeID
	}
}

// appends holds the statistics of a log store's append calls.
type appends struct {
	count, seconds float64
	fast           float64 // how many took at most slowWrite
	buckets        []bucket
}

// bucket is a cumulative histogram bucket: count calls took at most upper seconds.
type bucket struct{ upper, count float64 }

// since returns the appends that happened after before.
func (a appends) since(before appends) appends {
	return appends{count: a.count - before.count, seconds: a.seconds - before.seconds, fast: a.fast - before.fast}
}

// mean returns the mean latency, or 0 if there are too few samples. A very slow disk completes few
// writes, so those count if they took long enough.
func (a appends) mean() time.Duration {
	const few = 3
	if a.count == 0 || a.count < few && a.seconds < sampleInterval.Seconds()/2 {
		return 0
	}
	return time.Duration(a.seconds / a.count * float64(time.Second))
}

// latency returns the percentiles, or nil if there is no data.
func (a appends) latency() *api.Latency {
	if a.count == 0 || len(a.buckets) == 0 {
		return nil
	}
	return &api.Latency{Count: uint64(a.count), P50: 1000 * a.quantile(0.5), P99: 1000 * a.quantile(0.99)}
}

// quantile returns the q-quantile in seconds, interpolating linearly within a bucket.
func (a appends) quantile(q float64) float64 {
	lower, before := 0.0, 0.0
	for _, b := range a.buckets {
		if math.IsInf(b.upper, 1) {
			break
		}
		if b.count >= q*a.count && b.count > before {
			return lower + (b.upper-lower)*(q*a.count-before)/(b.count-before)
		}
		lower, before = b.upper, b.count
	}
	return lower
}

// appendSample matches a line of the histogram of appends in a node's metrics. A node has one log store. A
// parser of the whole format would link Prometheus into every node.
var appendSample = lazyregexp.New(`(?m)^keyval_log_store_seconds_(bucket|sum|count)\{call="append".*?(?:le="([^"]+)")?\} (\S+)$`)

// appendsIn extracts the append statistics from a node's metrics.
func appendsIn(metrics []byte) (all appends, err error) {
	for _, m := range appendSample().FindAllStringSubmatch(string(metrics), -1) {
		upper, errUpper := strconv.ParseFloat(cmp.Or(m[2], "0"), 64)
		value, errValue := strconv.ParseFloat(m[3], 64)
		if err := cmp.Or(errUpper, errValue); err != nil {
			return all, fmt.Errorf("cannot parse its metrics: %w", err)
		}
		switch m[1] {
		case "count":
			all.count += value
		case "sum":
			all.seconds += value
		default:
			if all.buckets = append(all.buckets, bucket{upper, value}); upper <= slowWrite.Seconds() {
				all.fast = value
			}
		}
	}
	return all, nil
}
