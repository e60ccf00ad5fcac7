package metrics

import (
	"maps"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/measured"
)

// seconds are the buckets of latencies: from that of memory to that of a disk that fails.
var seconds = []float64{0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}

// Metrics are those of one node.
type Metrics struct {
	registry *prometheus.Registry

	stages   stages
	commands prometheus.Counter

	logCalls  *prometheus.HistogramVec
	logErrors *prometheus.CounterVec

	requests requests
}

// stages are those of a log entry.
type stages struct{ gathered, followers, disk, replicated, applied, total prometheus.Observer }

func stagesOf(all *prometheus.HistogramVec) stages {
	return stages{
		all.WithLabelValues("gathered"), all.WithLabelValues("followers"), all.WithLabelValues("disk"),
		all.WithLabelValues("replicated"), all.WithLabelValues("applied"), all.WithLabelValues("total"),
	}
}

// New returns metrics that know nothing yet but the process.
func New() *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry()}
	m.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	commits := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_commit_seconds", Buckets: seconds,
		Help: "How long log entries took that were proposed here, by stage: gathered until Raft had it, replicated until a quorum had it on disk, applied until the state had it; total is all three. Replicated is followers, until enough of them had it, and disk, how much longer this node's own took.",
	}, []string{"stage"})
	m.stages = stagesOf(commits)
	m.commands = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "keyval_commands_total", Help: "Writes and other commands that were proposed here and applied. Those of one log entry share its latency.",
	})
	m.logCalls = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_log_store_seconds", Buckets: seconds, Help: "How long calls of the log store took, by its name and their kind. An append syncs the disk.",
	}, []string{"store", "call"})
	m.logErrors = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keyval_log_store_errors_total", Help: "Calls of the log store that failed, by its name and their kind. After one that writes the node ends.",
	}, []string{"store", "call"})
	m.requests.register(m.registry)
	m.registry.MustRegister(commits, m.commands, m.logCalls, m.logErrors)
	return m
}

// Commit counts an entry of the log: see [node.Config].
func (m *Metrics) Commit(c node.Commit) {
	s := &m.stages
	s.gathered.Observe(c.Gathered.Seconds())
	s.followers.Observe(c.Followers.Seconds())
	s.disk.Observe(c.Disk.Seconds())
	s.replicated.Observe(c.Replicated.Seconds())
	s.applied.Observe(c.Applied.Seconds())
	s.total.Observe((c.Gathered + c.Replicated + c.Applied).Seconds())
	m.commands.Add(float64(c.Commands))
}

// LogCalls counts the calls of the log store of that name.
func (m *Metrics) LogCalls(store string) func(c measured.Call, took time.Duration, err error) {
	calls, failed := map[measured.Call]prometheus.Observer{}, map[measured.Call]prometheus.Counter{}
	for _, c := range measured.Calls {
		calls[c], failed[c] = m.logCalls.WithLabelValues(store, string(c)), m.logErrors.WithLabelValues(store, string(c))
	}
	return func(c measured.Call, took time.Duration, err error) {
		calls[c].Observe(took.Seconds())
		if err != nil {
			failed[c].Inc()
		}
	}
}

// LogCall counts a call of a log store without a name.
//
// Deprecated: LogCalls tells the stores apart.
func (m *Metrics) LogCall(c measured.Call, took time.Duration, err error) {
	m.LogCalls("")(c, took, err)
}

// scrapeTimeout is how long one answer may take; Prometheus gives up after ten seconds.
const scrapeTimeout = 10 * time.Second

// Handler serves the metrics, with those of a node from then on.
func (m *Metrics) Handler(s Source) http.Handler {
	m.registry.MustRegister(newGauges(s))
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, Timeout: scrapeTimeout, EnableOpenMetrics: true,
	})
}

// requests are those over HTTP. What is counted of a route is found without a lock, for each
// request looks it up.
type requests struct {
	total *prometheus.CounterVec
	took  *prometheus.HistogramVec

	adding sync.Mutex
	known  atomic.Pointer[map[answered]series]
}

type answered struct {
	route  string
	status int
}

type series struct {
	total prometheus.Counter
	took  prometheus.Observer
}

func (r *requests) register(to *prometheus.Registry) {
	r.total = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keyval_http_requests_total", Help: "Requests over HTTP, by route and status. Status 0 is one that broke off.",
	}, []string{"route", "status"})
	r.took = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_http_request_seconds", Buckets: seconds, Help: "How long requests over HTTP took, by route. Watches and streams take as long as their clients like.",
	}, []string{"route"})
	to.MustRegister(r.total, r.took)
	r.known.Store(&map[answered]series{})
}

// Request counts a request over HTTP. Its route is empty if there is none.
func (m *Metrics) Request(route string, status int, took time.Duration) {
	s, found := (*m.requests.known.Load())[answered{route, status}]
	if !found {
		s = m.requests.add(answered{route, status})
	}
	s.total.Inc()
	s.took.Observe(took.Seconds())
}

// Lasting counts a request that went on for as long as its client liked, which is not how long it
// took.
func (m *Metrics) Lasting(route string, status int) {
	m.requests.total.WithLabelValues(route, strconv.Itoa(status)).Inc()
}

func (r *requests) add(a answered) series {
	r.adding.Lock()
	defer r.adding.Unlock()
	name := a.route
	if name == "" {
		name = "none"
	}
	s := series{r.total.WithLabelValues(name, strconv.Itoa(a.status)), r.took.WithLabelValues(name)}
	all := maps.Clone(*r.known.Load())
	all[a] = s
	r.known.Store(&all)
	return s
}
