package doctor

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// network holds nodes by host. Each takes 10 ms to answer.
type network struct {
	mu       sync.Mutex
	frozen   map[string]bool
	denies   string        // the request that is forbidden
	ahead    time.Duration // the clock of node2
	older    bool          // nodes have no diagnostics
	asked    map[string]int
	reported map[string]string // the reported caller
	writes   int
	foreign  string // the host that runs node2 of another cluster, without a leader
	locked   bool   // that node refuses the credentials

	status func(*api.Status) // changes each status; may be nil
}

var hosts = []string{"node0:1", "node1:1", "node2:1"}

func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	host := r.URL.Host
	n.mu.Lock()
	n.asked[host]++
	n.reported[r.URL.Scheme+"://"+host] = r.Header.Get("Authorization")
	n.mu.Unlock()
	if n.frozen[host] {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	time.Sleep(10 * time.Millisecond)
	n.mu.Lock()
	defer n.mu.Unlock()
	w, now, id := httptest.NewRecorder(), time.Now(), host[:5]
	if id == "node2" {
		now = now.Add(n.ahead)
	}
	w.Header().Set("Date", now.Format(http.TimeFormat))
	fail := func(status int, code string) {
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(api.Problem{Status: status, Code: code, Detail: code})
	}
	w.Header().Set(api.HeaderCluster, "c")
	if host == n.foreign {
		w.Header().Set(api.HeaderCluster, "old")
	}
	var body any
	switch path := r.URL.Path; {
	case host == n.foreign && n.locked:
		fail(http.StatusUnauthorized, "unauthorized")
	case host == n.foreign && path == "/status":
		body = api.Status{Node: api.Node{ID: "node2"}, ClusterID: "old"}
	case host == n.foreign && path == "/cluster":
		body = api.Cluster{ClusterID: "old"}
	case path == n.denies:
		fail(http.StatusForbidden, "forbidden")
	case path == "/status":
		s := api.Status{Node: api.Node{ID: id}, Leader: &api.Node{ID: "node0"}, LogStore: "wal"}
		if n.status != nil {
			n.status(&s)
		}
		body = s
	case path == "/cluster":
		c := api.Cluster{ClusterID: "c", Leader: "node0"}
		for i, h := range hosts {
			ms := int64(10)
			if n.frozen[h] || h == n.foreign {
				ms = 60_000
			}
			c.Members = append(c.Members, api.Member{ID: fmt.Sprint("node", i), HTTPAddr: h, Role: "voter", LastContactMS: &ms})
		}
		body = c
	case path == "/readyz":
		w.WriteHeader(http.StatusServiceUnavailable)
		body = api.Readiness{Checks: []api.Check{{Name: "caught_up", Reason: "late"}}}
	case path == "/diagnostics" && !n.older:
		body = api.Diagnostics{ReceivedAt: now.Add(-5 * time.Millisecond), AnsweredAt: now}
	case path == "/metrics":
		n.writes += 5
		_, _ = fmt.Fprintf(w, "# TYPE keyval_log_store_seconds histogram\nkeyval_log_store_seconds_sum{call=\"append\"} %v\nkeyval_log_store_seconds_count{call=\"append\"} %d\n", float64(n.writes)/10, n.writes)
	default:
		fail(http.StatusNotFound, "not_found")
	}
	if body != nil {
		_ = json.NewEncoder(w).Encode(body)
	}
	return w.Result(), nil
}

func newNetwork() *network {
	return &network{frozen: map[string]bool{}, asked: map[string]int{}, reported: map[string]string{}}
}

func (n *network) examine(t *testing.T, endpoints ...string) (*Report, time.Duration) {
	t.Helper()
	began := time.Now()
	x, err := (&Client{Transport: n, Header: http.Header{"Authorization": {"secret"}}}).Examine(t.Context(), endpoints)
	if err != nil {
		t.Fatal(err)
	}
	r := NewReport()
	x.Diagnose(r)
	r.Finish(nil)
	return r, time.Since(began)
}

// However nodes behave, an examination takes seconds and sends each only a few requests.
func TestExamine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		r, took := n.examine(t, "http://node1:1")
		if got := codes(r); took > 2*time.Second || !slices.Equal(got, []string{"not-ready", "slow-log"}) || len(r.Unknown) > 0 {
			t.Errorf("after %v: %+v", took, r)
		}

		n = newNetwork()
		n.ahead = 3 * time.Second
		n.frozen["node1:1"] = true
		r, took = n.examine(t, "http://node0:1", "http://node1:1")
		if got := codes(r); took > requestTimeout+time.Second || !slices.Equal(got, []string{"no-answer", "no-majority-to-spare", "not-ready", "clock", "slow-log"}) {
			t.Errorf("after %v: %+v", took, r)
		}
		for host, times := range n.asked {
			if times > 7 {
				t.Errorf("%s was asked %d times", host, times)
			}
		}

		n = newNetwork()
		for _, host := range hosts {
			n.frozen[host] = true
		}
		r, took = n.examine(t, "http://node0:1", "http://node1:1")
		if got := codes(r); took > requestTimeout || !slices.Equal(got, []string{"no-answer"}) || len(r.Findings) != 2 {
			t.Errorf("after %v: %+v", took, r)
		}
	})
}

// The report lists what could not be determined, and still has the rest.
func TestUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork()
		n.denies, n.older, n.ahead = "/metrics", true, 3*time.Second
		r, _ := n.examine(t, "http://node0:1")
		if got := codes(r); !slices.Equal(got, []string{"not-ready", "clock"}) { // from the Date header of another response
			t.Errorf("got %+v", r.Findings)
		}
		if len(r.Unknown) != 6 || r.Unknown[0].Why != "not_found" || r.Unknown[1].Why != "requires a user with the metrics permission" {
			t.Errorf("got %+v", r.Unknown)
		}

		n.denies = "/status"
		n.frozen["node1:1"] = true
		if _, err := (&Client{Transport: n}).Examine(t.Context(), []string{"http://node0:1"}); err != nil {
			t.Errorf("a forbidden request failed the examination: %v", err)
		}
	})
}

// A node of another cluster is reported once, and does not count as the member whose ID it has.
func TestNodeOfAnotherCluster(t *testing.T) {
	for _, c := range []struct {
		name, foreign, endpoints, want string
	}{
		{"at a member's address", "node2:1", "http://node0:1", "state node2,no-majority-to-spare "},
		{"also an endpoint", "node2:1", "http://node2:1 http://node0:1", "state node2,no-majority-to-spare "},
		{"only an endpoint", "stray:1", "http://node0:1 http://stray:1", "state stray:1"},
	} {
		for _, locked := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork()
				n.foreign, n.locked = c.foreign, locked
				r, _ := n.examine(t, strings.Fields(c.endpoints)...)
				var got []string
				for _, f := range filter(r.Findings, func(f Finding) bool { return f.Severity == Critical }) {
					got = append(got, f.Code+" "+f.Node)
				}
				if strings.Join(got, ",") != c.want || !strings.Contains(r.Findings[0].Message, "another cluster, old, and not to c") {
					t.Errorf("%s, locked %t: got %+v, want %q", c.name, locked, r.Findings, c.want)
				}
			})
		}
	}
}

// Credentials are sent only over HTTPS or to a loopback address.
func TestCredentialsAreNotSentInPlainText(t *testing.T) {
	n := newNetwork()
	a := &Client{Transport: n, Header: http.Header{"Authorization": {"secret"}}}
	for base, want := range map[string]string{"http://node0:1": "", "https://node0:1": "secret", "http://localhost:1": "secret", "http://127.0.0.1": "secret"} {
		if _, err := a.get(t.Context(), base, "/status"); err != nil {
			t.Fatal(err)
		}
		if got := n.reported[base]; got != want {
			t.Errorf("%s was told %q, want %q", base, got, want)
		}
	}
}

func TestSeveralClusters(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body any = api.Status{Usage: &api.Usage{WarningDetails: []api.Warning{{Wiped: !strings.HasPrefix(r.Host, "localhost")}}}}
		if r.URL.Path == "/cluster" {
			body = api.Cluster{ClusterID: r.Host, Leader: "n"}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	defer other.Close()
	a := &Client{Transport: http.DefaultTransport}
	_, port, _ := strings.Cut(strings.TrimPrefix(other.URL, "http://"), ":")
	_, err := a.Examine(t.Context(), []string{other.URL, "http://localhost:" + port})
	if want := "run keyval doctor -endpoints " + other.URL; !errors.Is(err, ErrSeveralClusters) || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want ErrSeveralClusters and %q", err, want)
	}
	locked := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
		_ = json.NewEncoder(w).Encode(api.Problem{Status: http.StatusUnauthorized, Code: "unauthorized"})
	}))
	defer locked.Close()
	if _, err := a.Examine(t.Context(), []string{locked.URL}); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("got %v", err)
	}
}

// A follower that is ahead only until the leader is asked again is healthy.
func TestMemberAheadOfTheLeader(t *testing.T) {
	for catchesUpAt, want := range map[int]bool{2: false, 3: false, 100: true} {
		synctest.Test(t, func(t *testing.T) {
			n, asked := newNetwork(), 0
			n.status = func(s *api.Status) {
				if s.CommitIndex, s.AppliedIndex = 71, 71; s.Node.ID != "node0" {
					return
				}
				s.Node.State = "leader"
				if asked++; asked < catchesUpAt {
					s.CommitIndex, s.AppliedIndex = 13, 13
				}
			}
			if r, _ := n.examine(t, "http://node1:1"); slices.Contains(codes(r), "ahead") != want {
				t.Errorf("the leader catches up at request %d: got %v, want a finding: %t", catchesUpAt, codes(r), want)
			}
		})
	}
}
