package etcdmetrics

import (
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// Metrics holds etcd's metrics of one node. The methods that record something do nothing if it is
// nil.
type Metrics struct {
	calls
	fsync, commit   prometheus.Histogram
	failedProposals prometheus.Counter

	mu         sync.Mutex
	roundTrips map[string]prometheus.Histogram // by member name, because its id may be unknown yet
}

// New returns metrics without any observations. Extensive adds the latency of calls, as etcd's flag
// --metrics does.
func New(extensive bool) *Metrics {
	disk := prometheus.ExponentialBuckets(0.001, 2, 14)
	return &Metrics{
		calls: newCalls(extensive),
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_wal_fsync_duration_seconds", Help: "Latency of appends to the log store, each with a disk sync.", Buckets: disk,
		}),
		commit: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "etcd_disk_backend_commit_duration_seconds", Buckets: disk,
			Help: "On the leader: time from the commit of a log entry until it is in the state, which is in memory.",
		}),
		failedProposals: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "etcd_server_proposals_failed_total", Help: "Writes of this node's clients that failed for lack of a leader, from overload, or with an unknown outcome.",
		}),
		roundTrips: map[string]prometheus.Histogram{},
	}
}

// Synced records an append to the log store.
func (m *Metrics) Synced(took time.Duration) {
	if m != nil {
		m.fsync.Observe(took.Seconds())
	}
}

// Commit records a log entry; see [node.Config].
func (m *Metrics) Commit(c node.Commit) {
	if m != nil {
		m.commit.Observe(c.Applied.Seconds())
	}
}

// LostWrite records a write that the cluster could not serve, by its problem code. As in etcd, one
// that a quota or a rate limit refuses is no failed proposal.
func (m *Metrics) LostWrite(code string) {
	if m != nil && code != api.CodeQuotaExceeded && code != api.CodePrefixQuotaExceeded && code != api.CodeTooManyRequests {
		m.failedProposals.Inc()
	}
}

// RoundTrip records a heartbeat that a member has answered.
func (m *Metrics) RoundTrip(member string, took time.Duration) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.roundTrips[member] == nil {
		m.roundTrips[member] = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "unregistered", Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16)})
	}
	m.roundTrips[member].Observe(took.Seconds())
}

// Node provides the values that are read at scrape time.
type Node interface {
	Status() node.Status
	Cluster() node.Cluster
}

// Collectors returns all metrics, for a registry. IdOf returns a member's id in etcd's API.
func (m *Metrics) Collectors(n Node, idOf func(node.Member) uint64) []prometheus.Collector {
	return append(m.calls.collectors(), m.fsync, m.commit, m.failedProposals, state{m, n, idOf})
}

var (
	hasLeader     = newDesc("etcd_server_has_leader", "Whether this node knows of a leader.")
	leaderChanges = newDesc("etcd_server_leader_changes_seen_total", "Leader changes that this node has seen.")
	quota         = newDesc("etcd_server_quota_backend_bytes", "The quota. Absent if there is none.")
	size          = newDesc("etcd_mvcc_db_total_size_in_bytes", "Keys, values and leases, as they count toward the quota.")
	sizeInUse     = newDesc("etcd_mvcc_db_total_size_in_use_in_bytes", "The same as the total size: the state needs no defragmentation.")

	roundTrip     = newDesc("etcd_network_peer_round_trip_time_seconds", "Round-trip time of this node's heartbeats, which only a leader sends.", "To")
	sentFailures  = newDesc("etcd_network_peer_sent_failures_total", "Raft requests from this node that a member did not answer.", "To")
	sentBytes     = newDesc("etcd_network_peer_sent_bytes_total", "Bytes of log entries and snapshots sent to a member.", "To")
	receivedBytes = newDesc("etcd_network_peer_received_bytes_total", "Bytes of log entries and snapshots received from a member.", "From")
)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

// state is the collector for what a node reports about itself and its peers.
type state struct {
	metrics *Metrics
	node    Node
	idOf    func(node.Member) uint64
}

// Describe implements [prometheus.Collector].
func (state) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{hasLeader, leaderChanges, quota, size, sizeInUse, roundTrip, sentFailures, sentBytes, receivedBytes} {
		to <- d
	}
}

// Collect implements [prometheus.Collector].
func (s state) Collect(to chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value uint64) {
		to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value))
	}
	counter := func(d *prometheus.Desc, value uint64, labels ...string) {
		to <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
	}
	status, led := s.node.Status(), uint64(0)
	if status.Leader != nil {
		led = 1
	}
	gauge(hasLeader, led)
	counter(leaderChanges, status.LeaderChanges)
	if status.QuotaBytes > 0 { // the alerts would take 0 for a full quota
		gauge(quota, status.QuotaBytes)
	}
	gauge(size, status.StateBytes)
	gauge(sizeInUse, status.StateBytes)

	s.metrics.mu.Lock()
	roundTrips := maps.Clone(s.metrics.roundTrips)
	s.metrics.mu.Unlock()
	for _, m := range s.node.Cluster().Members {
		if m.ID == status.Self.ID {
			continue
		}
		id := strconv.FormatUint(s.idOf(m), 16)
		counter(sentFailures, m.Unanswered, id)
		counter(sentBytes, m.SentBytes, id)
		counter(receivedBytes, m.ReceivedBytes, id)
		if h := roundTrips[m.ID]; h != nil {
			to <- copyOf(h, roundTrip, id)
		}
	}
}

// copyOf returns the current counts of h under another name.
func copyOf(h prometheus.Histogram, as *prometheus.Desc, labels ...string) prometheus.Metric {
	var m dto.Metric
	_ = h.Write(&m) // fails only for labels that are inconsistent
	buckets := map[float64]uint64{}
	for _, b := range m.GetHistogram().GetBucket() {
		buckets[b.GetUpperBound()] = b.GetCumulativeCount()
	}
	return prometheus.MustNewConstHistogram(as, m.GetHistogram().GetSampleCount(), m.GetHistogram().GetSampleSum(), buckets, labels...)
}
