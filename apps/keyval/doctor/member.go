package doctor

import (
	"bytes"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/storage/bytesize"
)

const (
	// slow is a log store that holds up writes.
	slow = 25 * time.Millisecond
	// fewFiles leave less than two thousand for connections.
	fewFiles = 4096
)

// judge adds what a member tells of itself.
func (m *Member) judge(r *Report) {
	m.judgeReadiness(r)
	m.judgeUsage(r)
	if mean := m.log.mean(); mean > slow {
		r.add("slow-log", m.ID, "%s takes %v per write", m.Status.LogStore, mean.Round(time.Millisecond))
	}
	if m.Diagnostics != nil {
		m.judgeDiagnostics(r)
	}
}

func (m *Member) judgeReadiness(r *Report) {
	if m.Readiness != nil {
		for _, c := range m.Readiness.Checks {
			switch {
			case c.OK || c.Name == "leader": // which is told of the cluster
			case c.Name == "member" && m.Joining:
			case c.Name == "state":
				r.advise("state", m.ID, c.Reason)
			case c.Name == "log_store":
				r.advise("log-store", m.ID, c.Reason)
			default:
				r.advise("not-ready", m.ID, c.Reason)
			}
		}
	}
	// Who is of the majority is ready all the same, and the other tells.
	if m.Readiness == nil && len(m.Status.DivergedFrom) > 0 {
		r.add("state", m.ID, "its state differs from that of %s", strings.Join(m.Status.DivergedFrom, " and "))
	}
}

func (m *Member) judgeUsage(r *Report) {
	u := m.Status.Usage
	if u == nil {
		return
	}
	full := u.QuotaBytes > 0 && float64(u.StateBytes) >= 0.999*float64(u.QuotaBytes)
	if full {
		r.add("quota-full", m.ID, "the quota of %s is used up", size(u.QuotaBytes))
	}
	for _, w := range u.Warnings {
		if !full || !strings.Contains(w, "quota") {
			r.advise("shortage", m.ID, w)
		}
	}
	if u.OpenFilesLimit > 0 && u.OpenFilesLimit < fewFiles {
		r.add("few-files", m.ID, "its open file limit is %d, including connections", u.OpenFilesLimit)
	}
	if d := m.Diagnostics; d != nil && d.MemoryLimitBytes > 0 && u.QuotaBytes > d.MemoryLimitBytes {
		r.add("quota-over-memory", m.ID, "the quota is %s, but its memory limit is %s", size(u.QuotaBytes), size(d.MemoryLimitBytes))
	}
}

func size(n uint64) string { return bytesize.Format(int64(min(n, 1<<62))) } //nolint:gosec // it is bounded

func (m *Member) judgeDiagnostics(r *Report) {
	d := m.Diagnostics
	// Two intervals may pass until one that is due is made, and then it takes its time.
	if most := 3*d.SnapshotIntervalSeconds + 60; d.SnapshotDueSeconds > most {
		last := "there is none"
		if d.Snapshot != nil && d.Snapshot.At != nil {
			last = fmt.Sprintf("the last is %v old", d.AnsweredAt.Sub(*d.Snapshot.At).Round(time.Minute))
		}
		r.add("snapshot-overdue", m.ID, "a snapshot has been due for %v; %s", time.Duration(d.SnapshotDueSeconds)*time.Second, last)
	}
	if d.MemoryLimitBytes > 0 && d.MemoryBytes > d.MemoryLimitBytes/10*9 {
		r.add("memory", m.ID, "it uses %s of its %s memory limit", size(d.MemoryBytes), size(d.MemoryLimitBytes))
	}
	for _, c := range d.Certificates {
		judgeCertificate(r, m.ID, c, d.AnsweredAt)
	}
	var open []string
	for _, p := range d.Ports {
		if !p.Authenticated && !address.IsLoopback(p.Address) {
			open = append(open, p.Name+" at "+p.Address)
		}
	}
	if len(open) > 0 {
		r.add("open-port", m.ID, "open without authentication: %s", strings.Join(open, ", "))
		if len(open) == 1 && strings.HasPrefix(open[0], "metrics") {
			r.Findings[len(r.Findings)-1].Remedy = "restrict it to the network of your metrics collector, or scrape the HTTP port as a user with the metrics right"
		}
	}
}

func judgeCertificate(r *Report, whose string, c api.Certificate, now time.Time) {
	what, end := "the certificate", c.NotAfter
	if a := c.AuthorityNotAfter; a != nil && !a.After(end) {
		what, end = "the authority of the certificate", *a
	}
	code := "certificate-ends"
	switch left := end.Sub(now); {
	case left <= 0:
		code = "certificate-ended"
		r.add(code, whose, "%s for %s expired on %s", what, c.Port, end.Format(time.DateOnly))
	case left < end.Sub(c.NotBefore)/10:
		r.add(code, whose, "%s for %s expires on %s", what, c.Port, end.Format(time.DateOnly))
	default:
		return
	}
	if c.Renewed {
		r.Findings[len(r.Findings)-1].Remedy = "automatic renewal has not happened: check the log of " + whose
	}
}

// appends are those that a log store did.
type appends struct {
	count, seconds float64
	buckets        []bucket
}

// bucket has how many calls took at most so many seconds.
type bucket struct{ most, count float64 }

// since is what was done after before.
func (a appends) since(before appends) appends {
	return appends{count: a.count - before.count, seconds: a.seconds - before.seconds}
}

// mean is how long one took; 0 if there were too few to tell.
func (a appends) mean() time.Duration {
	const few = 3
	if a.count < few {
		return 0
	}
	return time.Duration(a.seconds / a.count * float64(time.Second))
}

// latency is nil where nothing is known.
func (a appends) latency() *api.Latency {
	if a.count == 0 || len(a.buckets) == 0 {
		return nil
	}
	return &api.Latency{Count: uint64(a.count), P50: 1000 * a.quantile(0.5), P99: 1000 * a.quantile(0.99)}
}

// quantile is in seconds. It takes the calls in a bucket to be spread evenly.
func (a appends) quantile(q float64) float64 {
	least, before := 0.0, 0.0
	for _, b := range a.buckets {
		if math.IsInf(b.most, 1) {
			break
		}
		if b.count >= q*a.count && b.count > before {
			return least + (b.most-least)*(q*a.count-before)/(b.count-before)
		}
		least, before = b.most, b.count
	}
	return least
}

// appendsIn finds them in the metrics of a node.
func appendsIn(metrics []byte) (all appends, err error) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(metrics))
	if err != nil {
		return all, fmt.Errorf("its metrics cannot be read: %w", err)
	}
	for _, m := range families["keyval_log_store_seconds"].GetMetric() {
		for _, label := range m.GetLabel() {
			if label.GetName() == "call" && label.GetValue() == "append" {
				all.count += float64(m.GetHistogram().GetSampleCount())
				all.seconds += m.GetHistogram().GetSampleSum()
				for _, b := range m.GetHistogram().GetBucket() { // a node has one log store
					all.buckets = append(all.buckets, bucket{b.GetUpperBound(), float64(b.GetCumulativeCount())})
				}
			}
		}
	}
	return all, nil
}
