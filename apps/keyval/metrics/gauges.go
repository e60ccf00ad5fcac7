package metrics

import (
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// Source is what the metrics look up when somebody asks for them.
type Source struct {
	Node interface {
		Status() node.Status
		Cluster() node.Cluster
		Ready() []node.Check
		Leases() []node.Lease
	}
	Usage   func() *api.Usage
	Checks  func() []node.Check // beside the node's own
	Version string

	// What follows may be nil.

	Settings     func() *commandpb.Settings
	Age          func() (age time.Duration, known bool) // of what the node reads
	Activity     func() httpapi.Activity
	Certificates func() []api.Certificate
}

// looked is what there was to see at one moment.
type looked struct {
	status  node.Status
	cluster node.Cluster
	usage   *api.Usage
	checks  []node.Check
	leases  int
	now     time.Time
	version string

	source   *Source
	activity httpapi.Activity
}

// gauge is one line of the table below. A nil read means that it is not known now.
type gauge struct {
	name, help string
	labels     []string
	read       func(l *looked, set func(value float64, labels ...string))
}

// one is a gauge without labels.
func one(name, help string, value func(l *looked) float64) gauge {
	return gauge{name, help, nil, func(l *looked, set func(float64, ...string)) { set(value(l)) }}
}

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// gaugeTable has all that is looked up. What ends in _total only grows.
var gaugeTable = slices.Concat(nodeGauges, memberGauges, usageGauges)

// gauges are what is looked up at each scrape.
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

// Collect implements [prometheus.Collector].
func (g *gauges) Collect(to chan<- prometheus.Metric) {
	s := &g.source
	l := &looked{
		status: s.Node.Status(), cluster: s.Node.Cluster(), usage: s.Usage(), leases: len(s.Node.Leases()),
		checks: append(s.Node.Ready(), s.Checks()...), now: time.Now(), version: s.Version, source: s,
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
		"keyval_node_info", "Always 1. The labels say which node this is, and what it is made of.",
		[]string{"node", "cluster", "version", "log_store", "transport"},
		func(l *looked, set func(float64, ...string)) {
			set(1, l.status.Self.ID, l.status.ClusterID, l.version, l.status.LogStore, l.status.Transport)
		},
	},
	one("keyval_leader", "Whether this node leads.", func(l *looked) float64 { return truth(l.status.State == "leader") }),
	one("keyval_has_leader", "Whether this node knows who leads. Without a leader nobody can write.",
		func(l *looked) float64 { return truth(l.status.Leader != nil) }),
	one("keyval_term", "The Raft term. It grows with each election.", func(l *looked) float64 { return float64(l.status.Term) }),
	one("keyval_commit_index", "The newest log entry that is known here to be on a majority of disks.",
		func(l *looked) float64 { return float64(l.status.CommitIndex) }),
	one("keyval_applied_index", "The newest log entry that readers of this node see.",
		func(l *looked) float64 { return float64(l.status.AppliedIndex) }),
	one("keyval_revision", "The revision of the newest change.", func(l *looked) float64 { return float64(l.status.Revision) }),
	one("keyval_keys", "How many keys there are.", func(l *looked) float64 { return float64(l.status.Keys) }),
	one("keyval_leases", "How many leases there are, those of locks included.", func(l *looked) float64 { return float64(l.leases) }),
	{
		"keyval_ready", "Whether a condition of GET /readyz holds.",
		[]string{"check"},
		func(l *looked, set func(float64, ...string)) {
			for _, c := range l.checks {
				set(truth(c.OK), c.Name)
			}
		},
	},
	one("keyval_elections_total", "Elections in which this node stood. One that needs several rounds is one.",
		func(l *looked) float64 { return float64(l.status.Elections) }),
	one("keyval_leader_changes_total", "How often a node came to lead, as far as this one learned.",
		func(l *looked) float64 { return float64(l.status.LeaderChanges) }),
	{
		"keyval_state_age_seconds", "How old what this node reads is at most.", nil,
		func(l *looked, set func(float64, ...string)) {
			if l.source.Age == nil {
				return
			}
			if age, known := l.source.Age(); known {
				set(age.Seconds())
			}
		},
	},
	{
		"keyval_certificate_expiry_timestamp_seconds", "When the certificate ends that a port of this node uses, or its authority if that is sooner.",
		[]string{"port"},
		func(l *looked, set func(float64, ...string)) {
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
		func(l *looked, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				set(1, m.ID, string(m.Role))
			}
		},
	},
	{
		"keyval_member_silence_seconds", "At the leader: how long ago a member was last heard from.",
		[]string{"member"},
		func(l *looked, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if !m.LastContact.IsZero() {
					set(max(0, l.now.Sub(m.LastContact).Seconds()), m.ID)
				}
			}
		},
	},
	{
		"keyval_member_lag_entries", "At the leader: how many committed log entries a member did not have when it was last heard from.",
		[]string{"member"},
		func(l *looked, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.LastIndex != 0 {
					set(max(0, float64(l.status.CommitIndex)-float64(m.LastIndex)), m.ID)
				}
			}
		},
	},
	one("keyval_diverged_members", "Members whose state was another at the same log entry. Any is a fault of keyval or of a disk.",
		func(l *looked) float64 { return float64(len(l.status.DivergedFrom)) }),
	{
		"keyval_member_round_trip_seconds", "At the leader: how long a member took to answer the last heartbeat, for which no disk is waited for.",
		[]string{"member"},
		func(l *looked, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.RoundTrip != 0 {
					set(m.RoundTrip.Seconds(), m.ID)
				}
			}
		},
	},
	{
		"keyval_member_request_errors_total", "Requests of Raft from this node that a member did not answer.",
		[]string{"member"},
		func(l *looked, set func(float64, ...string)) {
			for _, m := range l.cluster.Members {
				if m.ID != l.status.Self.ID {
					set(float64(m.Unanswered), m.ID)
				}
			}
		},
	},
}

// usageGauges tell what the node holds and serves, and what bounds that.
var usageGauges = []gauge{
	one("keyval_state_bytes", "Keys, values and leases, as they count toward the quota.",
		func(l *looked) float64 { return float64(l.usage.StateBytes) }),
	one("keyval_quota_bytes", "The quota, from which writes that add something are refused; 0 is none.",
		func(l *looked) float64 { return float64(l.usage.QuotaBytes) }),
	one("keyval_history_bytes", "Replaced values that can still be read.", func(l *looked) float64 { return float64(l.usage.HistoryBytes) }),
	one("keyval_log_bytes", "The Raft log on disk.", func(l *looked) float64 { return float64(l.usage.LogBytes) }),
	one("keyval_snapshot_bytes", "Snapshots on disk.", func(l *looked) float64 { return float64(l.usage.SnapshotBytes) }),
	{
		"keyval_disk_free_bytes", "What is left on the disk of the data directory.", nil,
		func(l *looked, set func(float64, ...string)) {
			if l.usage.FreeBytes != nil {
				set(float64(*l.usage.FreeBytes))
			}
		},
	},
	one("keyval_shortages", "How many things run out: GET /status names each under usage.warnings.",
		func(l *looked) float64 { return float64(len(l.usage.Warnings)) }),
	{
		"keyval_setting", "The settings that the members share, as GET /settings has them. 0 is often no limit.",
		[]string{"setting"},
		func(l *looked, set func(float64, ...string)) {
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
	one("keyval_watches", "Watches that this node serves.", func(l *looked) float64 { return float64(l.activity.Watches) }),
	one("keyval_watch_lag_revisions", "How many revisions the slowest of them has yet to look through.",
		func(l *looked) float64 { return float64(l.activity.WatchesBehind) }),
	{
		"keyval_stream_operations_total", "Operations on streams that were served together, by kind. The others count as requests over HTTP.",
		[]string{"kind"},
		func(l *looked, set func(float64, ...string)) {
			set(float64(l.activity.StreamWrites), "write")
			set(float64(l.activity.StreamReads), "read")
		},
	},
	{
		"keyval_forwarded_requests_total", "Requests that this node passed on to the leader, by whether that answered.",
		[]string{"result"},
		func(l *looked, set func(float64, ...string)) {
			set(float64(l.activity.Forwarded), "answered")
			set(float64(l.activity.Unforwarded), "failed")
		},
	},
	{
		"keyval_last_backup_timestamp_seconds", "When this node last sent a whole backup of its cluster, if it has since its start.",
		[]string{"cluster"},
		func(l *looked, set func(float64, ...string)) {
			if at := l.activity.BackedUp; !at.IsZero() {
				set(float64(at.Unix()), l.status.ClusterID)
			}
		},
	},
}
