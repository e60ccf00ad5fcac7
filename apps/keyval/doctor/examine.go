package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/address"
	"github.com/forkbikash/keyval/apps/keyval/certs"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

const (
	// requestTimeout is how long a node has to answer. The nodes of one round are queried concurrently.
	requestTimeout = 3 * time.Second
	// sampleInterval is the interval over which current log store latency is measured.
	sampleInterval = time.Second
	// stragglerTimeout is how long to wait for the remaining endpoints once one has reported the membership.
	stragglerTimeout = 500 * time.Millisecond
)

// ErrSeveralClusters is returned when the endpoints belong to different clusters.
var ErrSeveralClusters = errors.New("the endpoints belong to different clusters")

// An Examination holds the responses of a cluster's members.
type Examination struct {
	Cluster api.Cluster
	Members []*Member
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

	clock clock
	log   appends // recent
	total appends // since the member started
}

// Appends returns the latency of the member's log writes since it started, or nil if unknown.
func (m *Member) Appends() *api.Latency { return m.total.latency() }

// WithoutMetrics returns a copy of x without the data that requires the metrics right.
func (x *Examination) WithoutMetrics() *Examination {
	public := &Examination{Cluster: x.Cluster}
	for _, m := range x.Members {
		stripped := *m
		stripped.Diagnostics, stripped.Metrics, stripped.log, stripped.total = nil, nil, appends{}, appends{}
		public.Members = append(public.Members, &stripped)
	}
	return public
}

// Examine queries all members of the cluster that the endpoints belong to. If no endpoint reports
// the membership, the result has only the endpoints. It returns an error only if authentication
// fails or the endpoints belong to different clusters.
func (a *Asker) Examine(ctx context.Context, endpoints []string) (*Examination, error) {
	x, known, err := a.members(ctx, endpoints)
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
		asking.Go(func() { a.examineMember(ctx, m) })
	}
	asking.Wait()
	return x, nil
}

// view is what one endpoint reports about its cluster.
type view struct {
	status  *api.Status
	cluster *api.Cluster
	err     error
}

// members returns the cluster's members, and the endpoints by node ID.
func (a *Asker) members(ctx context.Context, endpoints []string) (x *Examination, known map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	views := make([]view, len(endpoints))
	var asking sync.WaitGroup
	for i, e := range endpoints {
		asking.Go(func() {
			v := &views[i]
			if v.status, v.err = decode[api.Status](a.get(ctx, e, "/status")); v.err == nil {
				v.cluster, v.err = decode[api.Cluster](a.get(ctx, e, "/cluster"))
			}
			if v.err == nil && fromLeader(v.cluster) {
				time.AfterFunc(stragglerTimeout, cancel)
			}
		})
	}
	asking.Wait()
	x, known = new(Examination), make(map[string]string)
	var best *api.Cluster
	for i, v := range views {
		if errors.Is(v.err, client.ErrUnauthorized) {
			return nil, nil, v.err
		}
		if v.status != nil {
			known[v.status.Node.ID] = endpoints[i]
		}
		if v.cluster == nil {
			continue
		}
		// Ignore nodes without a leader, which may be left over from a recovery.
		if best != nil && best.ClusterID != v.cluster.ClusterID && best.Leader != "" && v.cluster.Leader != "" {
			return nil, nil, fmt.Errorf("%w: specify nodes of one cluster", ErrSeveralClusters)
		}
		if best == nil || best.Leader == "" && v.cluster.Leader != "" || !fromLeader(best) && fromLeader(v.cluster) {
			best = v.cluster
		}
	}
	if best == nil {
		for i, v := range views {
			_, addr, _ := strings.Cut(endpoints[i], "://")
			x.Members = append(x.Members, &Member{Member: api.Member{ID: addr}, URL: endpoints[i], Err: v.err})
		}
		return x, known, nil
	}
	x.Cluster = *best
	for _, m := range best.Members {
		one := &Member{Member: m, URL: "http://" + m.HTTPAddr}
		if best.HTTPS {
			one.URL = "https://" + m.HTTPAddr
		}
		if m.HTTPAddr == "" && known[m.ID] == "" {
			one.Err = errors.New("its HTTP address is not known")
		}
		x.Members = append(x.Members, one)
	}
	return x, known, nil
}

// fromLeader reports whether c includes information that only the leader has.
func fromLeader(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Members, func(m api.Member) bool { return m.LastContactMS != nil })
}

// examineMember sends all requests to one member.
func (a *Asker) examineMember(ctx context.Context, m *Member) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	got, err := a.get(ctx, m.URL, "/status")
	if m.Status, m.Err = decode[api.Status](got, err); m.Err != nil {
		return
	}
	if m.Status.Node.ID != m.ID {
		m.Err, m.Status = fmt.Errorf("a different node, %s, answers at that address", m.Status.Node.ID), nil
		return
	}
	m.clock = clockOf(got)
	var asking sync.WaitGroup
	var readiness, diagnostics, metrics error
	asking.Go(func() { m.Readiness, readiness = decode[api.Readiness](a.get(ctx, m.URL, "/readyz")) })
	asking.Go(func() {
		var got *answer
		if got, diagnostics = a.get(ctx, m.URL, "/diagnostics"); diagnostics != nil {
			return
		}
		if m.Diagnostics, diagnostics = decode[api.Diagnostics](got, nil); diagnostics == nil {
			m.clock = clockIn(got, m.Diagnostics)
		}
	})
	asking.Go(func() { metrics = a.measure(ctx, m) })
	asking.Wait()
	for _, one := range []struct {
		what string
		err  error
	}{
		{"whether it is ready", readiness},
		{"its connectivity and certificate expiry", diagnostics},
		{"how fast its log store is", metrics},
	} {
		if one.err != nil {
			m.Unknown = append(m.Unknown, Unknown{m.ID, one.what, why(one.err)})
		}
	}
}

// since returns the member's log store totals at the earlier examination. known is false if that
// examination has none, or if the member has restarted since.
func (a *Asker) since(m *Member, now appends) (before appends, known bool) {
	for _, e := range a.Earlier.Members {
		if e.ID == m.ID && e.total.count <= now.count {
			before, known = e.total, e.Metrics != nil
		}
	}
	return before, known
}

// measure fetches the metrics twice and computes the difference. With an earlier examination it
// fetches them once.
func (a *Asker) measure(ctx context.Context, m *Member) error {
	first, err := a.get(ctx, m.URL, "/metrics")
	if err != nil {
		return err
	}
	m.Metrics = first.body
	if a.Earlier != nil {
		if m.total, err = appendsIn(first.body); err != nil {
			return err
		}
		if before, known := a.since(m, m.total); known {
			m.log = m.total.since(before)
		}
		return nil
	}
	select {
	case <-time.After(sampleInterval):
	case <-ctx.Done():
		return ctx.Err()
	}
	second, err := a.get(ctx, m.URL, "/metrics")
	if err != nil {
		return err
	}
	m.Metrics = second.body
	before, err := appendsIn(first.body)
	if err != nil {
		return err
	}
	if m.total, err = appendsIn(second.body); err != nil {
		return err
	}
	m.log = m.total.since(before)
	return nil
}

// isUnavailable reports whether err means that a node is running but not serving yet.
func isUnavailable(err error) bool {
	var refused *client.Error
	return errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable
}

// maxAnswer limits how much of a response is read into memory.
const maxAnswer = 16 << 20

// An Asker sends requests to nodes.
type Asker struct {
	Transport http.RoundTripper
	// Header holds the credentials. It is sent only over HTTPS or to a loopback address.
	Header http.Header
	// Earlier is an optional earlier examination of the same cluster. If it is set, log store
	// latency is computed since then, which avoids sampling for a second.
	Earlier *Examination
}

// An answer is a response, with the local times at which the request was sent and the response
// arrived.
type answer struct {
	body           []byte
	header         http.Header
	sent, received time.Time
}

// get sends a GET request to the node at base. An error status is returned as a [*client.Error].
func (a *Asker) get(ctx context.Context, base, path string) (*answer, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return nil, err
	}
	if maySendCredentials(r.URL) {
		for name, values := range a.Header {
			r.Header[name] = values
		}
	}
	got := &answer{sent: time.Now()}
	resp, err := a.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	got.received, got.header = time.Now(), resp.Header
	if got.body, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK || path == "/readyz" && resp.StatusCode == http.StatusServiceUnavailable {
		return got, nil
	}
	refused := new(client.Error)
	if json.Unmarshal(got.body, &refused.Problem) != nil || refused.Code == "" {
		refused.Problem = api.Problem{Code: "no_node", Detail: "the server is not a keyval node: " + resp.Status}
	}
	refused.Status = resp.StatusCode
	return nil, refused
}

// decode unmarshals a JSON response.
func decode[T any](a *answer, err error) (*T, error) {
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := json.Unmarshal(a.body, v); err != nil {
		return nil, errors.New("the server is not a keyval node: its response is not JSON")
	}
	return v, nil
}

func maySendCredentials(u *url.URL) bool {
	host := u.Host
	if u.Port() == "" {
		host += ":80"
	}
	return u.Scheme == "https" || address.IsLoopback(host)
}

// Why briefly explains why a member does not answer.
func Why(err error) string { return why(err) }

// why briefly explains an error from get.
func why(err error) string {
	var refused *client.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("nothing within %v", requestTimeout)
	case errors.As(err, &refused) && refused.Status == http.StatusForbidden:
		return "requires a user with the metrics right"
	case errors.As(err, &refused) && refused.Status == http.StatusNotFound:
		return "its release does not report this"
	case errors.As(err, &refused):
		words, _, _ := strings.Cut(refused.Detail, "; log in with ")
		return words
	}
	if words, _ := certs.WhyNot(err); words != "" {
		return words
	}
	return address.PlainError(err).Error()
}
