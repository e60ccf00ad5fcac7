package metrics

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// Source provides the values that are read at scrape time.
type Source struct {
	Node interface {
		Status() node.Status
		Cluster() node.Cluster
		Ready() []node.Check
		Leases() []node.Lease
	}
	Usage   func() *api.Usage
	Checks  func() []node.Check // in addition to the node's own
	Version string

	// The following fields may be nil.

	Settings        func() *commandpb.Settings
	Age             func() (age time.Duration, known bool) // staleness of the node's state
	Activity        func() httpapi.Activity
	Certificates    func() []api.Certificate
	Archives        func() []api.ArchiveStatus
	DroppedLogLines func() uint64
	Others          []prometheus.Collector // are served too

	// Prefixes returns the usage of the main prefixes, and the warnings about them. A scrape gets the names
	// that [httpapi.VisiblePrefixes] allows, or all with PublicPrefixes.
	Prefixes       func() (fsm.UsageReport, []api.PrefixWarning)
	PublicPrefixes bool
}

// readings are the values read for one scrape.
type readings struct {
	status  node.Status
	cluster node.Cluster
	usage   *api.Usage
	checks  []node.Check
	leases  int
	now     time.Time
	version string

	source   *Source
	activity httpapi.Activity
	archives []api.ArchiveStatus
}

// gauge is one row of gaugeTable. Its read sets nothing if the value is currently unknown.
type gauge struct {
	name, help string
	labels     []string
	read       func(l *readings, set func(value float64, labels ...string))
}

// one returns a gauge without labels.
func one(name, help string, value func(l *readings) float64) gauge {
	return gauge{name, help, nil, func(l *readings, set func(float64, ...string)) { set(value(l)) }}
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// gaugeTable lists everything that is read at scrape time. Names that end in _total are counters.
var gaugeTable = slices.Concat(nodeGauges, memberGauges, usageGauges, archiveGauges)

// gauges is the collector for gaugeTable.
type gauges struct {
	source Source
	descs  []*prometheus.Desc // as in gaugeTable
}

func newGauges(s Source) *gauges {
	g := &gauges{source: s}
	for _, one := range gaugeTable {
		g.descs = append(g.descs, prometheus.NewDesc(one.name, one.help, one.labels, nil))
	}
	return g
}

// Describe implements [prometheus.Collector].
func (g *gauges) Describe(to chan<- *prometheus.Desc) {
	for _, d := range g.descs {
		to <- d
	}
}

// countLeases avoids a visit to each lease if the node allows that.
func (s *Source) countLeases() int {
	n, ok := s.Node.(interface {
		Usage(q fsm.UsageQuery) fsm.UsageReport
	})
	if !ok {
		return len(s.Node.Leases())
	}
	return int(n.Usage(fsm.UsageQuery{Prefix: "\x00"}).Leases.Count) // any prefix will do, and this one has few keys
}

// Collect implements [prometheus.Collector].
func (g *gauges) Collect(to chan<- prometheus.Metric) {
	s := &g.source
	l := &readings{
		status: s.Node.Status(), cluster: s.Node.Cluster(), usage: s.Usage(), leases: s.countLeases(),
		checks: append(s.Node.Ready(), s.Checks()...), now: time.Now(), version: s.Version, source: s,
	}
	if s.Archives != nil {
		l.archives = s.Archives()
	}
	if s.Activity != nil {
		l.activity = s.Activity()
	}
	for i, one := range gaugeTable {
		kind := prometheus.GaugeValue
		if strings.HasSuffix(one.name, "_total") {
			kind = prometheus.CounterValue
		}
		one.read(l, func(value float64, labels ...string) {
			to <- prometheus.MustNewConstMetric(g.descs[i], kind, value, labels...)
		})
	}
}

var nodeGauges = []gauge{
	{
		"keyval_node_info", "Always 1. The labels identify the node, its version and its backends.",
		[]string{"node", "cluster", "version", "log_store", "transport"},
		func(l *readings, set func(float64, ...string)) {
			set(1, l.status.Self.ID, l.status.ClusterID, l.version, l.status.LogStore, l.status.Transport)
		},
	},
	one("keyval_leader", "Whether this node leads.", func(l *readings) float64 { return boolValue(l.status.State == "leader") }),
	one("keyval_has_leader", "Whether this node knows of a leader. Without one, writes are unavailable.",
		func(l *readings) float64 { return boolValue(l.status.Leader != nil) }),
	one("keyval_term", "The Raft term. It grows with each election.", func(l *readings) float64 { return float64(l.status.Term) }),
	one("keyval_commit_index", "The newest log entry that this node knows to be on a majority of disks.",
		func(l *readings) float64 { return float64(l.status.CommitIndex) }),
	one("keyval_applied_index", "The newest log entry that readers of this node see.",
		func(l *readings) float64 { return float64(l.status.AppliedIndex) }),
	one("keyval_revision", "The revision of the newest change.", func(l *readings) float64 { return float64(l.status.Revision) }),
	one("keyval_keys", "Number of keys.", func(l *readings) float64 { return float64(l.status.Keys) }),
	one("keyval_leases", "Number of leases, including those of locks.", func(l *readings) float64 { return float64(l.leases) }),
	{
		"keyval_ready", "Whether a condition of GET /readyz holds.",
		[]string{"check"},
		func(l *readings, set func(float64, ...string)) {
			for _, c := range l.checks {
				set(boolValue(c.OK), c.Name)
			}
		},
	},
	one("keyval_elections_total", "Elections in which this node was a candidate. Several rounds count as one.",
		func(l *readings) float64 { return float64(l.status.Elections) }),
	one("keyval_leader_changes_total", "Leader changes that this node has seen.",
		func(l *readings) float64 { return float64(l.status.LeaderChanges) }),
	{
		"keyval_state_age_seconds", "Upper bound on the staleness of this node's state.", nil,
		func(l *readings, set func(float64, ...string)) {
			if l.source.Age == nil {
				return
			}
			if age, known := l.source.Age(); known {
				set(age.Seconds())
			}
		},
	},
	{
		"keyval_certificate_expiry_timestamp_seconds", "When a port's certificate expires, or its CA if that is sooner.",
		[]string{"port"},
		func(l *readings, set func(float64, ...string)) {
			if l.source.Certificates == nil {
				return
			}
			for _, c := range l.source.Certificates() {
				ends := c.NotAfter
				if authority := c.AuthorityNotAfter; authority != nil && authority.Before(ends) {
					ends = *authority
				}
				set(float64(ends.Unix()), c.Port)
			}
		},
	},
}

var memberGauges = []gauge{
	{
		"keyval_member", "Always 1 for each member of the cluster, as this node knows it.",
		[]string{"member", "role"},
		func(l *readings, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				set(1, m.ID, string(m.Role))
			}
		},
	},
	{
		"keyval_member_silence_seconds", "On the leader: time since a member was last heard from.",
		[]string{"member"},
		func(l *readings, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if !m.SilentSince.IsZero() {
					set(max(0, l.now.Sub(m.SilentSince).Seconds()), m.ID)
				}
			}
		},
	},
	{
		"keyval_member_lag_entries", "On the leader: committed log entries that a member lacked when it was last heard from.",
		[]string{"member"},
		func(l *readings, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.LastIndex != 0 {
					set(max(0, float64(l.status.CommitIndex)-float64(m.LastIndex)), m.ID)
				}
			}
		},
	},
	one("keyval_diverged_members", "Members whose state differed at the same log entry. Any indicates a bug in keyval or a faulty disk.",
		func(l *readings) float64 { return float64(len(l.status.DivergedFrom)) }),
	{
		"keyval_member_round_trip_seconds", "On the leader: round-trip time of the last heartbeat to a member, which involves no disk.",
		[]string{"member"},
		func(l *readings, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.RoundTrip != 0 {
					set(m.RoundTrip.Seconds(), m.ID)
				}
			}
		},
	},
	{
		"keyval_member_request_errors_total", "Raft requests from this node that a member did not answer.",
		[]string{"member"},
		func(l *readings, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.ID != l.status.Self.ID {
					set(float64(m.Unanswered), m.ID)
				}
			}
		},
	},
}

// usageGauges report what the node stores and serves, and the limits on that.
var usageGauges = []gauge{
	one("keyval_state_bytes", "Keys, values and leases, as they count toward the quota.",
		func(l *readings) float64 { return float64(l.usage.StateBytes) }),
	one("keyval_quota_bytes", "The quota, above which writes that add data are refused; 0 means no limit.",
		func(l *readings) float64 { return float64(l.usage.QuotaBytes) }),
	one("keyval_quota_full_seconds", "When the quota will be full at the rate of the last minute. Infinite without growth, and below a quarter of the quota.",
		func(l *readings) float64 { return cmp.Or(float64(l.usage.QuotaFullSeconds), math.Inf(1)) }),
	one("keyval_history_bytes", "Replaced values that can still be read.", func(l *readings) float64 { return float64(l.usage.HistoryBytes) }),
	one("keyval_history_limit_bytes", "The limit on keyval_history_bytes that is in effect. It can exceed the setting with etcd's flags, or while a client compacts the history.",
		func(l *readings) float64 { return float64(l.usage.HistoryLimitBytes) }),
	one("keyval_history_limit_revisions", "The limit on the history's revisions that is in effect; 0 means no limit.",
		func(l *readings) float64 { return float64(l.usage.HistoryLimitRevisions) }),
	one("keyval_journal_bytes", "Changes that are kept beyond the history.", func(l *readings) float64 { return float64(l.usage.JournalBytes) }),
	one("keyval_log_bytes", "The Raft log on disk.", func(l *readings) float64 { return float64(l.usage.LogBytes) }),
	one("keyval_snapshot_bytes", "Snapshots on disk.", func(l *readings) float64 { return float64(l.usage.SnapshotBytes) }),
	{
		"keyval_disk_free_bytes", "Free space on the disk of the data directory.", nil,
		func(l *readings, set func(float64, ...string)) {
			if l.usage.FreeBytes != nil {
				set(float64(*l.usage.FreeBytes))
			}
		},
	},
	one("keyval_shortages", "Number of resources that are running low. GET /status lists them under usage.warnings.",
		func(l *readings) float64 { return float64(len(l.usage.Warnings)) }),
	one("keyval_dropped_log_lines_total", "Lines that this node dropped because its log output was blocked or too slow.",
		func(l *readings) float64 {
			if l.source.DroppedLogLines == nil {
				return 0
			}
			return float64(l.source.DroppedLogLines())
		}),
	{
		"keyval_setting", "The cluster's settings, as in GET /settings. 0 often means no limit.",
		[]string{"setting"},
		func(l *readings, set func(float64, ...string)) {
			if l.source.Settings == nil {
				return
			}
			l.source.Settings().ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
				if f.Kind() == protoreflect.Uint64Kind {
					set(float64(v.Uint()), string(f.Name()))
				}
				return true
			})
		},
	},
	one("keyval_watches", "Watches that this node serves.", func(l *readings) float64 { return float64(l.activity.Watches) }),
	one("keyval_watch_lag_revisions", "Revisions that the slowest watch has yet to process.",
		func(l *readings) float64 { return float64(l.activity.WatchesBehind) }),
	{
		"keyval_stream_operations_total", "Stream operations that were served in batches, by kind. All operations also count as HTTP requests.",
		[]string{"kind"},
		func(l *readings, set func(float64, ...string)) {
			set(float64(l.activity.StreamWrites), "write")
			set(float64(l.activity.StreamReads), "read")
		},
	},
	{
		"keyval_forwarded_requests_total", "Requests that this node forwarded to the leader, by whether the leader answered.",
		[]string{"result"},
		func(l *readings, set func(float64, ...string)) {
			set(float64(l.activity.Forwarded), "answered")
			set(float64(l.activity.Unforwarded), "failed")
		},
	},
	{
		"keyval_last_backup_timestamp_seconds", "When this node last sent a complete backup of its cluster, if it has since it started.",
		[]string{"cluster"},
		func(l *readings, set func(float64, ...string)) {
			if at := l.activity.BackedUp; !at.IsZero() {
				set(float64(at.Unix()), l.status.ClusterID)
			}
		},
	},
}
