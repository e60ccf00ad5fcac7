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

	"github.com/forkbikash/keyval/apps/keyval/internal/observe/counts"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/storage/stall"
)

// Metrics holds the metrics of one node.
type Metrics struct {
	registry *prometheus.Registry
	source   Source // set by Handler

	stages   stages
	commands prometheus.Counter

	logCalls  *prometheus.HistogramVec
	logErrors *prometheus.CounterVec

	requests requests
}

// stages are the phases of committing a log entry.
type stages struct{ gathered, followers, disk, replicated, applied, total prometheus.Observer }

func stagesOf(all *prometheus.HistogramVec) stages {
	return stages{
		all.WithLabelValues("gathered"), all.WithLabelValues("followers"), all.WithLabelValues("disk"),
		all.WithLabelValues("replicated"), all.WithLabelValues("applied"), all.WithLabelValues("total"),
	}
}

// New returns the metrics of a node that is not open yet.
func New() *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry()}
	commits := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_commit_seconds", Buckets: counts.Buckets[:],
		Help: "Latency of log entries proposed on this node, by stage: gathered until handed to Raft, replicated until a quorum had it on disk, applied until it was in the state; total is all three. Replicated consists of followers, until enough of them had it, and disk, the extra time for this node's own disk.",
	}, []string{"stage"})
	m.stages = stagesOf(commits)
	m.commands = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "keyval_commands_total", Help: "Writes and other commands proposed on this node and applied. Commands in one log entry share its latency.",
	})
	m.logCalls = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_log_store_seconds", Buckets: counts.Buckets[:], Help: "Latency of log store calls, by store and kind of call. An append includes a disk sync.",
	}, []string{"store", "call"})
	m.logErrors = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keyval_log_store_errors_total", Help: "Failed log store calls, by store and kind of call. A failed write stops the node.",
	}, []string{"store", "call"})
	m.requests.register(m.registry)
	m.registry.MustRegister(commits, m.commands, m.logCalls, m.logErrors)
	return m
}

// Commit records a committed log entry; see [node.Config].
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

// LogCalls returns a function that records calls to the named log store.
func (m *Metrics) LogCalls(store string) func(c stall.Call, took time.Duration, err error) {
	calls, failed := map[stall.Call]prometheus.Observer{}, map[stall.Call]prometheus.Counter{}
	for _, c := range stall.Calls() {
		calls[c], failed[c] = m.logCalls.WithLabelValues(store, string(c)), m.logErrors.WithLabelValues(store, string(c))
	}
	return func(c stall.Call, took time.Duration, err error) {
		calls[c].Observe(took.Seconds())
		if err != nil {
			failed[c].Inc()
		}
	}
}

const (
	// scrapeTimeout limits one scrape. Prometheus gives up after ten seconds.
	scrapeTimeout = 10 * time.Second
	maxScrapes    = 4 // at a time
)

// Handler registers the gauges of s, and returns the handler that serves all metrics, with those of the process.
func (m *Metrics) Handler(s Source) http.Handler {
	m.source = s
	m.registry.MustRegister(newGauges(s))
	others := prometheus.NewRegistry()
	others.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	others.MustRegister(s.Others...)
	scrapes := make(chan struct{}, maxScrapes)
	return http.TimeoutHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case scrapes <- struct{}{}:
			defer func() { <-scrapes }()
		default:
			http.Error(w, "too many scrapes at once: try again later", http.StatusServiceUnavailable)
			return
		}
		own, visible := prometheus.NewRegistry(), httpapi.VisiblePrefixes(r.Context())
		if s.Prefixes != nil {
			own.MustRegister(prefixes{s.Prefixes, func(prefix string) bool { return s.PublicPrefixes || visible(prefix) }})
		}
		promhttp.HandlerFor(prometheus.Gatherers{m.registry, others, own}, promhttp.HandlerOpts{EnableOpenMetrics: true}).ServeHTTP(w, r)
	}), scrapeTimeout, "the scrape timed out\n")
}

// Collect sends the node's own metrics, as an anonymous scraper would get them. Call it after [Metrics.Handler].
func (m *Metrics) Collect(to chan<- prometheus.Metric) {
	m.registry.Collect(to)
	if s := &m.source; s.Prefixes != nil {
		prefixes{s.Prefixes, func(string) bool { return s.PublicPrefixes }}.Collect(to)
	}
}

// Descriptions returns the descriptions of all that [Metrics.Collect] can send.
func Descriptions() []*prometheus.Desc {
	all := []*prometheus.Desc{prefixBytes, prefixKeys, prefixWrites, prefixGrowth, prefixesAtMax}
	all = append(all, newGauges(Source{}).descs...)
	registered := make(chan *prometheus.Desc)
	go func() {
		defer close(registered)
		New().registry.Describe(registered)
	}()
	for d := range registered {
		all = append(all, d)
	}
	return all
}

// requests counts HTTP requests. Every request looks up its route's series, so the lookup takes no
// lock.
type requests struct {
	total *prometheus.CounterVec
	took  *prometheus.HistogramVec

	adding sync.Mutex
	known  atomic.Pointer[map[routeStatus]series]
}

type routeStatus struct {
	route  string
	status int
}

type series struct {
	total prometheus.Counter
	took  prometheus.Observer
}

func (r *requests) register(to *prometheus.Registry) {
	r.total = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "keyval_http_requests_total", Help: "HTTP requests, by route and status. Status 0 means that the request was aborted.",
	}, []string{"route", "status"})
	r.took = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "keyval_http_request_seconds", Buckets: counts.Buckets[:], Help: "Latency of HTTP requests, by route. Watches and streams last as long as their clients keep them open. Calls of etcd's API are left out.",
	}, []string{"route"})
	to.MustRegister(r.total, r.took)
	r.known.Store(&map[routeStatus]series{})
}

// Request records an HTTP request. route is empty if none matched.
func (m *Metrics) Request(route string, status int, took time.Duration) {
	s, found := (*m.requests.known.Load())[routeStatus{route, status}]
	if !found {
		s = m.requests.add(routeStatus{route, status})
	}
	s.total.Inc()
	s.took.Observe(took.Seconds())
}

// LongLivedRequest counts a long-lived request, whose duration is up to the client and is not a
// latency.
func (m *Metrics) LongLivedRequest(route string, status int) {
	m.requests.total.WithLabelValues(route, strconv.Itoa(status)).Inc()
}

func (r *requests) add(a routeStatus) series {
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
