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
	// patience is how long a node has to answer. Those of one round are asked at once.
	patience = 3 * time.Second
	// between is the time that the newest calls of a log store are counted over.
	between = time.Second
	// others is how long endpoints are waited for once one has told who the members are.
	others = 500 * time.Millisecond
)

// ErrSeveralClusters says that the endpoints are not of one cluster.
var ErrSeveralClusters = errors.New("the endpoints belong to different clusters")

// An Examination is what the members of a cluster told.
type Examination struct {
	Cluster api.Cluster
	Members []*Member
}

// A Member is one of a cluster, with its answers. What it did not tell is nil.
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
	log   appends // lately
	total appends // since the member started
}

// Appends is how long writes of its log took since the member started; nil if it did not tell.
func (m *Member) Appends() *api.Latency { return m.total.latency() }

// WithoutMetrics is what was found without the calls that take the right metrics.
func (x *Examination) WithoutMetrics() *Examination {
	public := &Examination{Cluster: x.Cluster}
	for _, m := range x.Members {
		told := *m
		told.Diagnostics, told.Metrics, told.log, told.total = nil, nil, appends{}, appends{}
		public.Members = append(public.Members, &told)
	}
	return public
}

// Examine asks all members of the cluster that the endpoints belong to. Where no endpoint tells
// who those are, it asks the endpoints alone. Its error is of who may not ask, or of endpoints that
// are not of one cluster.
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
		// An endpoint that was given is known to lead there from here.
		if at := known[m.ID]; at != "" {
			m.URL = at
		}
		asking.Go(func() { a.question(ctx, m) })
	}
	asking.Wait()
	return x, nil
}

// view is what one endpoint tells of its cluster.
type view struct {
	status  *api.Status
	cluster *api.Cluster
	err     error
}

// members finds those of the cluster, and which endpoint is whose.
func (a *Asker) members(ctx context.Context, endpoints []string) (x *Examination, known map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	views := make([]view, len(endpoints))
	var asking sync.WaitGroup
	for i, e := range endpoints {
		asking.Go(func() {
			v := &views[i]
			if v.status, v.err = decode[api.Status](a.get(ctx, e, "/status")); v.err == nil {
				v.cluster, v.err = decode[api.Cluster](a.get(ctx, e, "/cluster"))
			}
			if v.err == nil && toldByLeader(v.cluster) {
				time.AfterFunc(others, cancel)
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
		// Nodes that nobody leads do not count: a recovery may have left them over.
		if best != nil && best.ClusterID != v.cluster.ClusterID && best.Leader != "" && v.cluster.Leader != "" {
			return nil, nil, fmt.Errorf("%w: specify nodes of one cluster", ErrSeveralClusters)
		}
		if best == nil || best.Leader == "" && v.cluster.Leader != "" || !toldByLeader(best) && toldByLeader(v.cluster) {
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

// toldByLeader says whether the answer has what only the leader knows.
func toldByLeader(c *api.Cluster) bool {
	return slices.ContainsFunc(c.Members, func(m api.Member) bool { return m.LastContactMS != nil })
}

// question asks one member all there is to ask.
func (a *Asker) question(ctx context.Context, m *Member) {
	ctx, cancel := context.WithTimeout(ctx, patience)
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

// since is what the log store of a member had done at the earlier examination; false if that has
// not asked it, or it was started since.
func (a *Asker) since(m *Member, now appends) (before appends, known bool) {
	for _, e := range a.Earlier.Members {
		if e.ID == m.ID && e.total.count <= now.count {
			before, known = e.total, e.Metrics != nil
		}
	}
	return before, known
}

// measure takes the metrics twice, to see what happened between, unless there was an earlier
// examination.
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
	case <-time.After(between):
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

// isUnavailable says whether a node is there, and does not serve yet.
func isUnavailable(err error) bool {
	var refused *client.Error
	return errors.As(err, &refused) && refused.Status == http.StatusServiceUnavailable
}

// maxAnswer bounds what a node can make the doctor hold.
const maxAnswer = 16 << 20

// Asker asks nodes.
type Asker struct {
	Transport http.RoundTripper
	// Header says who asks. It goes over HTTPS alone, unless a node is on this machine.
	Header http.Header
	// Earlier is an examination of the same cluster. What log stores did since then is told at
	// once, where it otherwise takes a second. Nil for none.
	Earlier *Examination
}

// An answer has when it was asked for and when it came, by the clock of this machine.
type answer struct {
	body       []byte
	header     http.Header
	sent, came time.Time
}

// get asks the node at a URL. An answer with an error status is a [*client.Error].
func (a *Asker) get(ctx context.Context, base, path string) (*answer, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, base+path, nil)
	if err != nil {
		return nil, err
	}
	if mayTell(r.URL) {
		for name, values := range a.Header {
			r.Header[name] = values
		}
	}
	got := &answer{sent: time.Now()}
	resp, err := a.Transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // it is only read
	got.came, got.header = time.Now(), resp.Header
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

// decode reads the JSON of an answer.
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

func mayTell(u *url.URL) bool {
	host := u.Host
	if u.Port() == "" {
		host += ":80"
	}
	return u.Scheme == "https" || address.IsLoopback(host)
}

// Why says in a few words why a member does not answer.
func Why(err error) string { return why(err) }

// why says in a few words what an error of get means.
func why(err error) string {
	var refused *client.Error
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("nothing within %v", patience)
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
