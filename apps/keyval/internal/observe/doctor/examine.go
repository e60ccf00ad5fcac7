package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/tick"
)

const (
	// requestTimeout is how long a node has to answer. The nodes of one round are queried concurrently.
	requestTimeout = 3 * time.Second
	// sampleInterval is the interval over which current log store latency is measured.
	sampleInterval = time.Second
	// maxSampleAge is the age up to which an earlier examination can serve as the first sample.
	maxSampleAge = 30 * time.Second
	// stragglerTimeout is how long to wait for the remaining endpoints once one has reported the membership.
	stragglerTimeout = 500 * time.Millisecond
)

// ErrSeveralClusters is returned when the endpoints belong to different clusters.
var ErrSeveralClusters = errors.New("the endpoints belong to different clusters")

var (
	errNoAddress     = errors.New("its HTTP address is unknown")
	errSharedAddress = errors.New("other members advertise the same address: give its own with -endpoints")
)

// otherClusterError means that the node at an address belongs to the cluster with this ID, and not
// to the examined one.
type otherClusterError struct{ id string }

func (e otherClusterError) Error() string {
	return "the node at that address belongs to another cluster, " + e.id
}

// clusterID returns the ID of the examined cluster, or "" if it is unknown.
func (x *Examination) clusterID() string { return cmp.Or(x.Cluster.ClusterID, x.wanted) }

// checkCluster returns an error if id is certainly not that of the examined cluster.
func (x *Examination) checkCluster(id string) error {
	if id == "" || x.clusterID() == "" || id == x.clusterID() {
		return nil
	}
	return otherClusterError{id}
}

// An Examination holds the responses of a cluster's members.
type Examination struct {
	Cluster api.Cluster
	Members []*Member

	foreign []*Member // the endpoints that belong to other clusters
	wanted  string    // see Client.ClusterID
}

// A Member is a cluster member and its responses. Fields that it did not report are nil.
type Member struct {
	api.Member
	URL string
	Err error // why it does not answer

	Status      *api.Status
	Readiness   *api.Readiness
	Diagnostics *api.Diagnostics
	Metrics     []byte
	Unknown     []Unknown

	clock   clock
	log     appends   // recent
	total   appends   // since the member started
	sampled time.Time // when total was fetched

	observed time.Time   // when it responded, failed or probed its peers in the first round
	lost     bool        // it responded only in the first round
	returned bool        // it responded only in the second round
	ahead    uint64      // entries that it had applied, and that the leader had not committed later on
	raft     probeResult // in the second round
}

// Appends returns the latency of the member's log writes since it started, or nil if unknown.
func (m *Member) Appends() *api.Latency { return m.total.latency() }

// WithoutMetrics returns a copy of x without the data that requires the metrics permission.
func (x *Examination) WithoutMetrics() *Examination {
	public := &Examination{Cluster: x.Cluster}
	for _, m := range x.Members {
		stripped := *m
		stripped.Diagnostics, stripped.Metrics, stripped.log, stripped.total = nil, nil, appends{}, appends{}
		public.Members = append(public.Members, &stripped)
	}
	return public
}

// Redacted returns a copy of x whose statuses name only visible prefixes.
func (x *Examination) Redacted(visible func(prefix string) bool) *Examination {
	y := *x
	y.Members = nil
	for _, m := range x.Members {
		redacted := *m
		if m.Status != nil {
			redacted.Status = new(*m.Status)
			redacted.Status.Usage = m.Status.Usage.Redacted(visible)
		}
		y.Members = append(y.Members, &redacted)
	}
	return &y
}

// Examine queries all members of the cluster that the endpoints belong to. If no endpoint reports
// the membership, the result has only the endpoints. It returns an error only if authentication
// fails or the endpoints belong to different clusters.
func (cl *Client) Examine(ctx context.Context, endpoints []string) (*Examination, error) {
	x, known, err := cl.members(ctx, endpoints)
	if err == nil && x.Cluster.ClusterID == "" {
		if others := cl.alternatives(x); len(others) > 0 {
			if y, k, err := cl.members(ctx, others); err == nil && y.Cluster.ClusterID != "" {
				maps.Copy(known, k)
				x = y
			}
		}
	}
	if err != nil {
		return nil, err
	}
	var asking sync.WaitGroup
	for _, m := range x.Members {
		if m.Err != nil {
			continue
		}
		// Prefer a given endpoint, which is known to be reachable from here.
		if at := known[m.ID]; at != "" {
			m.URL = at
		}
		asking.Go(func() { cl.examineMember(ctx, x, m) })
	}
	asking.Wait()
	if x.ambiguous() {
		cl.confirm(ctx, x)
	}
	cl.findAhead(ctx, x)
	return x, nil
}

// alternatives returns other nodes to ask for the membership if no endpoint has reported it:
// cl.Fallback, or else the leaders that the endpoints know.
func (cl *Client) alternatives(x *Examination) (urls []string) {
	if cl.Fallback != nil {
		return cl.Fallback()
	}
	for _, m := range x.Members {
		if s := m.Status; s != nil && s.Leader != nil && s.Leader.ID != s.Node.ID && s.Leader.HTTPAddr != "" {
			scheme, _, _ := strings.Cut(m.URL, "://")
			urls = append(urls, scheme+"://"+s.Leader.HTTPAddr)
		}
	}
	return urls
}

// view is what one endpoint reports about its cluster.
type view struct {
	clusterID string
	status    *api.Status
	cluster   *api.Cluster
	err       error
}

// severalClusters returns an [ErrSeveralClusters] that names each endpoint's cluster, and what to do.
func severalClusters(endpoints []string, views []view) error {
	var belong []string
	remedy := "specify nodes of one cluster"
	for i, v := range views {
		if v.cluster == nil {
			continue
		}
		belong = append(belong, endpoints[i]+" to "+v.cluster.ClusterID)
		if u := v.status.Usage; u != nil && slices.ContainsFunc(u.WarningDetails, func(w api.Warning) bool { return w.Wiped }) {
			remedy = "one has probably lost its data; run keyval doctor -endpoints " + endpoints[i]
		}
	}
	return fmt.Errorf("%w, %s: %s", ErrSeveralClusters, strings.Join(belong, ", "), remedy)
}

// members returns the cluster's members, and the endpoints by node ID.
func (cl *Client) members(ctx context.Context, endpoints []string) (x *Examination, known map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	views := make([]view, len(endpoints))
	var asking sync.WaitGroup
	for i, e := range endpoints {
		asking.Go(func() {
			v := &views[i]
			got, err := cl.get(ctx, e, "/status")
			v.clusterID = got.clusterID()
			if v.status, v.err = decode[api.Status](got, err); v.err == nil {
				v.cluster, v.err = decode[api.Cluster](cl.get(ctx, e, "/cluster"))
			}
			if v.err == nil && fromLeader(v.cluster) && (cl.ClusterID == "" || v.cluster.ClusterID == cl.ClusterID) {
				time.AfterFunc(stragglerTimeout, cancel)
			}
		})
	}
	asking.Wait()
	x, known = &Examination{wanted: cl.ClusterID}, make(map[string]string)
	var best *api.Cluster
	for _, v := range views {
		if v.cluster == nil || x.wanted != "" && v.cluster.ClusterID != x.wanted {
			continue
		}
		// A node without a leader may be left over from a recovery, and becomes a finding.
		if best != nil && best.ClusterID != v.cluster.ClusterID && best.Leader != "" && v.cluster.Leader != "" {
			return nil, nil, severalClusters(endpoints, views)
		}
		if best == nil || best.Leader == "" && v.cluster.Leader != "" || !fromLeader(best) && fromLeader(v.cluster) {
			best = v.cluster
		}
	}
	if best != nil {
		x.Cluster = *best
	}
	for i, v := range views {
		switch err := x.checkCluster(v.clusterID); {
		case err != nil:
			m := &Member{URL: endpoints[i], Err: err}
			if v.status != nil {
				m.ID = v.status.Node.ID
			}
			x.foreign = append(x.foreign, m)
		case errors.Is(v.err, client.ErrUnauthorized):
			return nil, nil, v.err
		case v.status != nil:
			known[v.status.Node.ID] = endpoints[i]
		}
	}
	if best == nil {
		for i, v := range views {
			if x.checkCluster(v.clusterID) != nil {
				continue
			}
			m := &Member{URL: endpoints[i], Err: v.err}
			_, m.ID, _ = strings.Cut(m.URL, "://")
			if v.status != nil && isThrottled(v.err) {
				m.ID, m.Status = v.status.Node.ID, v.status
			}
			x.Members = append(x.Members, m)
		}
		return x, known, nil
	}
	for _, m := range best.Members {
		one := &Member{Member: m}
		one.URL, one.Err = cl.locate(best, m, known[m.ID])
		x.Members = append(x.Members, one)
	}
	return x, known, nil
}

// locate returns the URL of a member, and an error if it cannot be asked. Endpoint is where it has
// already answered, or "".
func (cl *Client) locate(c *api.Cluster, m api.Member, endpoint string) (url string, err error) {
	switch {
	case cl.URLOf != nil:
		url = cl.URLOf(m)
	case m.HTTPAddr == "":
	case c.HTTPS:
		url = "https://" + m.HTTPAddr
	default:
		url = "http://" + m.HTTPAddr
	}
	shared := cl.URLOf == nil && slices.ContainsFunc(c.Members, func(o api.Member) bool { return o.ID != m.ID && o.HTTPAddr == m.HTTPAddr })
	switch {
	case url == "" && endpoint == "":
		err = errNoAddress
	case shared && (endpoint == "" || endpoint == url): // a load balancer may pass each request to another member
		err = errSharedAddress
	}
	return url, err
}

// fromLeader reports whether c includes information that only the leader has.
func fromLeader(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Members, func(m api.Member) bool { return m.LastContactMS != nil })
}

// examineMember sends all requests to one member.
func (cl *Client) examineMember(ctx context.Context, x *Examination, m *Member) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var got *answer
	m.Status, got, m.Err = cl.status(ctx, x, m)
	if !isTimeout(m.Err) { // after a timeout, the silence has already lasted long enough
		m.observed = time.Now()
	}
	if m.Err != nil {
		return
	}
	m.clock = clockOf(got)
	var asking sync.WaitGroup
	var readiness, diagnostics, metrics error
	asking.Go(func() { m.Readiness, readiness = decode[api.Readiness](cl.get(ctx, m.URL, "/readyz")) })
	asking.Go(func() {
		var got *answer
		if got, diagnostics = cl.get(ctx, m.URL, "/diagnostics"); diagnostics != nil {
			return
		}
		if m.Diagnostics, diagnostics = decode[api.Diagnostics](got, nil); diagnostics == nil {
			m.clock, m.observed = clockIn(got, m.Diagnostics), got.received
		}
	})
	asking.Go(func() { metrics = cl.measure(ctx, m) })
	asking.Wait()
	for _, one := range []struct {
		what string
		err  error
	}{
		{"readiness", readiness},
		{"connectivity and certificate expiry", diagnostics},
		{"log store latency", metrics},
	} {
		if one.err != nil {
			m.Unknown = append(m.Unknown, Unknown{m.ID, one.what, FailureReason(one.err)})
		}
	}
}

// status fetches m's status, and checks that the response is from m.
func (cl *Client) status(ctx context.Context, x *Examination, m *Member) (*api.Status, *answer, error) {
	got, err := cl.get(ctx, m.URL, "/status")
	if err := x.checkCluster(got.clusterID()); err != nil {
		return nil, nil, err
	}
	status, err := decode[api.Status](got, err)
	if err == nil && status.Node.ID != m.ID {
		return nil, nil, fmt.Errorf("a different node, %s, is listening at that address", status.Node.ID)
	}
	return status, got, err
}

// measure determines m's current log store latency from two samples of its metrics. A recent
// earlier examination provides the first one.
func (cl *Client) measure(ctx context.Context, m *Member) error {
	if err := cl.sample(ctx, m); err != nil {
		return err
	}
	if cl.Earlier != nil {
		delta := m.total
		// A lower count means that the member has restarted.
		if e := cl.Earlier.member(m.ID); e != nil && e.Metrics != nil && e.total.count <= m.total.count {
			delta = m.total.since(e.total)
			if m.sampled.Sub(e.sampled) <= maxSampleAge {
				m.log = delta
				return nil
			}
		}
		if delta.fast == delta.count {
			return nil // no write was slow
		}
	}
	before := m.total
	if !tick.Sleep(ctx, sampleInterval) {
		return ctx.Err()
	}
	if err := cl.sample(ctx, m); err != nil {
		return err
	}
	m.log = m.total.since(before)
	return nil
}

func (cl *Client) sample(ctx context.Context, m *Member) error {
	got, err := cl.get(ctx, m.URL, "/metrics")
	if err != nil {
		return err
	}
	m.Metrics, m.sampled = got.body, got.received
	m.total, err = appendsIn(got.body)
	return err
}
