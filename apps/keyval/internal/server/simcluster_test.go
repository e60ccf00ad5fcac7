package server

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/node"
)

// A fault describes what goes wrong in a simCluster. Sets of members are strings of their numbers.
type fault struct {
	killed, frozen string
	lasts          time.Duration // until they come back; 0 means forever
	election       time.Duration // until node1 replaces node0; 0 means never

	blocks  func(from, to int, port string) bool
	rejects bool // blocked connections are refused instead of dropped

	throttles, fails string // members that refuse or fail most client requests
	throttlesAll     bool   // the rate limit also refuses diagnostic requests
	quotaFull        bool

	// The disk of node2.
	write    time.Duration
	stall    string
	diskFull bool
}

const httpPort, raftPort = "1", "2"

// into blocks all connections to one port of a member.
func into(member int, port string) func(int, int, string) bool {
	return func(_, to int, p string) bool { return to == member && p == port }
}

// The timing of a real cluster with the default heartbeat timeout.
const (
	leaderLease     = 500 * time.Millisecond  // a leader without a quorum steps down
	followerTimeout = 1500 * time.Millisecond // a follower gives up on its leader
	reconnect       = 500 * time.Millisecond  // the leader reaches a member that is back
	catchUp         = 6 * time.Second         // a restarted member is ready
	raftTimeout     = 10 * time.Second
	warmUp          = time.Hour // the cluster's age at the time of the fault
)

// A simCluster has three members whose responses depend only on the fault and the time since it
// began. Until then, node0 leads. The members use the real peerProber.
type simCluster struct {
	fault
	began   time.Time
	probers [3]peerProber
	stale   [3]atomic.Int32 // how many pooled connections to a restarted member each has used up
}

func newSimCluster(t *testing.T, f fault) *simCluster {
	c := &simCluster{fault: f, began: time.Now().Add(warmUp)}
	for i := range c.probers {
		c.probers[i].peers = byHTTPAddr{simNode{c, i}}
		t.Cleanup(func() { _ = c.probers[i].close() }) // it has no error
	}
	t.Cleanup(func() { time.Sleep(raftTimeout) }) // lets abandoned requests finish
	return c
}

func simID(i int) string  { return "node" + strconv.Itoa(i) }
func simURL(i int) string { return "http://" + simID(i) + ":" + httpPort }

func (c *simCluster) now() time.Duration         { return time.Since(c.began) }
func (c *simCluster) sleepUntil(d time.Duration) { time.Sleep(d - c.now()) }

func among(members string, i int) bool { return strings.Contains(members, strconv.Itoa(i)) }

// active reports whether the fault is in effect, or was within the last d.
func (c *simCluster) active(d time.Duration) bool {
	return c.now() >= 0 && (c.lasts == 0 || c.now() < c.lasts+d)
}

func (c *simCluster) blocked(from, to int, port string) bool {
	return c.active(0) && c.blocks != nil && c.blocks(from, to, port)
}

// cutOff reports whether heartbeats from one member do not arrive at another.
func (c *simCluster) cutOff(from, to int) bool {
	down := c.killed + c.frozen
	return from != to && (c.active(reconnect) && (among(down, from) || among(down, to)) || c.blocked(from, to, raftPort))
}

func (c *simCluster) restarted(i int) bool { return among(c.killed, i) && c.now() >= 0 && !c.active(0) }

// leaderOf returns the member that i takes for the leader, or -1.
func (c *simCluster) leaderOf(i int) int {
	switch {
	case c.election > 0 && c.now() >= c.election:
		return 1
	case i == 0 && c.cutOff(0, 1) && c.cutOff(0, 2) && c.now() >= leaderLease, c.cutOff(0, i) && c.now() >= followerTimeout:
		return -1
	}
	return 0
}

// connect returns when a connection succeeds or fails.
func (c *simCluster) connect(ctx context.Context, from, to int, port string) error {
	switch blocked := c.blocked(from, to, port); {
	case c.active(0) && among(c.killed, to), blocked && c.rejects:
		return syscall.ECONNREFUSED
	case c.active(0) && among(c.frozen, to), blocked:
		var resumed <-chan time.Time
		if c.lasts > 0 {
			resumed = time.After(c.lasts - c.now())
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-resumed:
		}
	}
	return nil
}

// A simNode is one member's access to the others. The doctor runs as the outsider.
type simNode struct {
	*simCluster
	self int
}

const outsider = -1

func (n simNode) ID() string { return simID(n.self) }

func (n simNode) Cluster() (c node.Cluster) {
	for i := range 3 {
		c.Members = append(c.Members, node.Member{ID: simID(i), HTTPAddr: simID(i) + ":" + httpPort, RaftAddr: simID(i) + ":" + raftPort})
	}
	return c
}

func (n simNode) Reach(id string) error {
	to := int(id[len("node")] - '0')
	if n.restarted(to) && n.stale[n.self].Add(1) <= 3 {
		return io.EOF
	}
	ctx, cancel := context.WithTimeout(context.Background(), raftTimeout)
	defer cancel()
	return n.connect(ctx, n.self, to, raftPort)
}

func (n simNode) RoundTrip(r *http.Request) (*http.Response, error) {
	to := simNode{n.simCluster, int(r.URL.Host[len("node")] - '0')}
	if err := n.connect(r.Context(), n.self, to.self, httpPort); err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderNode, to.ID())
	to.serve(w, r.URL.Path)
	return w.Result(), r.Context().Err()
}

func (n simNode) serve(w http.ResponseWriter, path string) {
	var body any
	switch exempt := path == "/status" || path == "/readyz" || path == "/healthz"; {
	case n.active(0) && n.throttlesAll && among(n.throttles, n.self) && !exempt:
		w.WriteHeader(http.StatusTooManyRequests)
		body = api.Problem{Code: "too_many_requests"}
	case path == "/status":
		body = n.status()
	case path == "/cluster":
		body = n.forwardedCluster()
	case path == "/readyz":
		body = n.readiness()
	case path == "/diagnostics":
		d := api.Diagnostics{ReceivedAt: time.Now()}
		d.Peers = n.probers[n.self].others(n)
		d.AnsweredAt = time.Now()
		body = d
	case path == "/metrics":
		_, _ = io.WriteString(w, n.metrics()) // a recorder cannot fail
		return
	}
	_ = json.NewEncoder(w).Encode(body) // likewise
}

func (n simNode) uptime() time.Duration {
	if n.restarted(n.self) {
		return n.now() - n.lasts
	}
	return warmUp + n.now()
}

func (n simNode) status() api.Status {
	s := api.Status{
		Node: api.Node{ID: n.ID(), State: "follower"}, LogStore: "wal", HeartbeatTimeoutMS: 1000,
		UptimeSeconds: int64(n.uptime().Seconds()), CaughtUp: n.uptime() >= catchUp,
		Usage: &api.Usage{QuotaBytes: 1 << 20, Requests: n.requests()},
	}
	if l := n.leaderOf(n.self); l >= 0 {
		s.Leader = &api.Node{ID: simID(l), HTTPAddr: simID(l) + ":" + httpPort}
		if l == n.self {
			s.Node.State = "leader"
		}
	}
	if n.active(0) && n.quotaFull {
		s.Usage.StateBytes = s.Usage.QuotaBytes
	}
	if n.active(0) && n.diskFull && n.self == 2 {
		s.Usage.FreeBytes = new(uint64(1 << 20))
	}
	s.Usage.WarningDetails = slices.Concat(shortages(s.Usage), n.cluster().WarningDetails)
	for _, w := range s.Usage.WarningDetails {
		s.Usage.Warnings = append(s.Usage.Warnings, w.String())
	}
	return s
}

// requests returns the counts for a client that sends 50 requests per second.
func (n simNode) requests() *api.RecentRequests {
	const window = 7 * time.Second
	r := &api.RecentRequests{Seconds: int64(window.Seconds()), Total: 350}
	affected := uint64(45 * max(0, min(n.now(), window)).Seconds())
	switch {
	case among(n.throttles, n.self):
		r.RateLimited = affected
	case among(n.fails, n.self):
		r.Failed = affected
	case n.election > 0 && n.now() > 0 && n.now() < n.election+window:
		r.Failed, r.LeaderChanged = affected, true
	}
	return r
}

func (n simNode) readiness() api.Readiness {
	checks := []api.Check{
		{Name: "leader", OK: n.leaderOf(n.self) >= 0, Reason: "no leader is known"},
		{Name: "caught_up", OK: n.uptime() >= catchUp, Reason: "no leader has reported a commit index yet"},
		{Name: "log_store", OK: !n.active(0) || n.stall == "" || n.self != 2, Reason: n.stall},
	}
	return api.Readiness{Checks: checks}
}

// forwardedCluster returns the leader's view, or else this member's.
func (n simNode) forwardedCluster() api.Cluster {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if l := n.leaderOf(n.self); l >= 0 && n.connect(ctx, n.self, l, httpPort) == nil {
		return simNode{n.simCluster, l}.cluster()
	}
	return n.cluster()
}

func (n simNode) cluster() api.Cluster {
	c, leader := api.Cluster{ClusterID: "c"}, n.leaderOf(n.self)
	for i, peer := range n.Cluster().Members {
		m := api.Member{ID: peer.ID, HTTPAddr: peer.HTTPAddr, RaftAddr: peer.RaftAddr, Role: "voter"}
		if i == leader {
			c.Leader, m.Role = m.ID, "leader"
		}
		switch cut := n.cutOff(n.self, i); {
		case leader != n.self:
		case !cut:
			m.LastContactMS = new(int64(100))
		case n.self == 0: // a new leader has never heard from the member
			m.LastContactMS = new(n.now().Milliseconds() + 1)
		}
		if leader == n.self && n.cutOff(n.self, i) && n.now() >= time.Minute {
			w := api.Warning{Code: api.WarningSilent, Member: m.ID, Message: fmt.Sprint("has not answered for ", n.now()), Remedy: "restart it"}
			c.Warnings, c.WarningDetails = append(c.Warnings, w.String()), append(c.WarningDetails, w)
		}
		c.Members = append(c.Members, m)
	}
	return c
}

// metrics reports ten fast appends a second, or back-to-back slow ones.
func (n simNode) metrics() string {
	fast, slow := int((warmUp+n.now()).Seconds()*10), 0
	if n.self == 2 && n.write > 0 && n.active(0) {
		fast, slow = int(warmUp.Seconds()*10), int(n.now()/n.write)
	}
	return fmt.Sprintf(`# TYPE keyval_log_store_seconds histogram
keyval_log_store_seconds_bucket{call="append",le="0.025"} %d
keyval_log_store_seconds_sum{call="append"} %v
keyval_log_store_seconds_count{call="append"} %d
`, fast, float64(fast)/1000+float64(slow)*n.write.Seconds(), fast+slow)
}
