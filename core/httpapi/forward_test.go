package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

// pair is a follower n2 and its leader n1, each on a server.
func pair(t *testing.T, mode Forward) (leader, follower *fakeNode, leaderURL, followerURL string) {
	t.Helper()
	leader, follower = newFake("n1"), newFake("n2")
	ls := serve(t, leader, testOptions{})
	fs := serve(t, follower.follow(at("n1", ls)), testOptions{Forward: mode})
	return leader, follower, ls.URL, fs.URL
}

func TestParseForward(t *testing.T) {
	for _, f := range []Forward{Proxy, Redirect, Reject} {
		if got, err := ParseForward(f.String()); err != nil || got != f {
			t.Errorf("%v: got %v, %v", f, got, err)
		}
	}
	if _, err := ParseForward("relay"); err == nil {
		t.Error("relay was taken")
	}
}

func TestProxy(t *testing.T) {
	leader, follower, _, url := pair(t, Proxy)
	resp, body := callServer(t, "POST", url+"/key", `{"a":"1","b":"2"}`)
	if resp.StatusCode != http.StatusOK || body != "{\"revision\":1}\n" {
		t.Fatalf("write: got %d %q", resp.StatusCode, body)
	}
	for k, v := range map[string]string{api.HeaderNode: "n1", api.HeaderRevision: "1", api.HeaderTerm: "7", "Content-Type": "application/json", "Cache-Control": "no-store"} {
		if got := resp.Header.Values(k); len(got) != 1 || got[0] != v {
			t.Errorf("%s: got %q, want %q", k, got, v)
		}
	}
	leader.keys["x/../y\xff"] = node.Read{Found: true}
	if resp, body = callServer(t, "DELETE", url+"/key/x%2F../y%FF", ""); resp.StatusCode != http.StatusOK || body != "{\"revision\":2,\"deleted\":1}\n" {
		t.Errorf("delete: got %d %q", resp.StatusCode, body)
	}
	if leader.proposed() != 2 || follower.proposed() != 0 {
		t.Errorf("got %d proposals at the leader and %d at the follower, want 2 and 0", leader.proposed(), follower.proposed())
	}
}

// A follower itself refuses what the leader would refuse.
func TestProxyValidatesFirst(t *testing.T) {
	_, _, _, url := pair(t, Proxy)
	resp, body := callServer(t, "POST", url+"/key", `{"a":1}`)
	wantProblem(t, resp.StatusCode, resp.Header, body, 400, api.CodeInvalidType)
	if got := resp.Header.Get(api.HeaderNode); got != "n2" {
		t.Errorf("answered by %s, want n2", got)
	}
}

// The leader's errors are relayed unchanged.
func TestProxyPassesProblems(t *testing.T) {
	leader, _, _, url := pair(t, Proxy)
	leader.propose = func(context.Context) (fsm.Result, error) { return fsm.Result{}, node.ErrNoLeader }
	resp, body := callServer(t, "DELETE", url+"/key/a", "")
	wantProblem(t, resp.StatusCode, resp.Header, body, 503, api.CodeNoLeader)
	if resp.Header.Get("Retry-After") != "1" || resp.Header.Get(api.HeaderNode) != "n1" {
		t.Errorf("headers: %v", resp.Header)
	}
}

// A follower applies a forwarded change of users and rights before it responds, so that it does not
// accept what was just revoked.
func TestFollowerAppliesForwardedAccessChange(t *testing.T) {
	_, follower, _, url := pair(t, Proxy)
	if resp, body := callServer(t, "POST", url+"/key", `{"a":"1"}`); resp.StatusCode != http.StatusOK || len(follower.barriers) > 0 {
		t.Fatalf("a key: got %d %s and barriers %v", resp.StatusCode, body, follower.barriers)
	}
	resp, body := callServer(t, "PATCH", url+"/access", `{"enforced":false}`)
	if resp.StatusCode != http.StatusOK || len(follower.barriers) != 1 || follower.barriers[0].Consistency != node.ReadLinearizable {
		t.Errorf("got %d %s and barriers %v", resp.StatusCode, body, follower.barriers)
	}
}

func TestRedirect(t *testing.T) {
	leader, follower, leaderURL, url := pair(t, Redirect)
	resp, body := callServer(t, "DELETE", url+"/key/a%2Fb//..", "")
	p := wantProblem(t, resp.StatusCode, resp.Header, body, 307, api.CodeNotLeader)
	if got, want := resp.Header.Get("Location"), leaderURL+"/key/a%2Fb//.."; got != want {
		t.Errorf("Location: got %s, want %s", got, want)
	}
	if p.Leader == nil || p.Leader.ID != "n1" {
		t.Errorf("leader: got %+v, want n1", p.Leader)
	}
	// A client that follows the redirect gets its write done.
	followed, err := http.Post(url+"/key", "", strings.NewReader(`{"a":"b"}`))
	if err != nil || followed.StatusCode != http.StatusOK {
		t.Fatalf("followed: got %v, %v", followed, err)
	}
	_ = followed.Body.Close()
	if leader.proposed() != 1 || follower.proposed() != 0 {
		t.Errorf("got %d and %d proposals, want 1 and 0", leader.proposed(), follower.proposed())
	}
}

func TestReject(t *testing.T) {
	_, follower, leaderURL, url := pair(t, Reject)
	for _, method := range []string{"POST /key", "DELETE /key/a"} {
		method, path, _ := strings.Cut(method, " ")
		resp, body := callServer(t, method, url+path, `{"a":"b"}`)
		p := wantProblem(t, resp.StatusCode, resp.Header, body, 421, api.CodeNotLeader)
		if p.Leader == nil || p.Leader.ID != "n1" || "http://"+p.Leader.HTTPAddr != leaderURL {
			t.Errorf("leader: got %+v, want n1 at %s", p.Leader, leaderURL)
		}
	}
	if follower.proposed() != 0 {
		t.Error("it was proposed")
	}
}

func TestNoLeader(t *testing.T) {
	for _, mode := range []Forward{Proxy, Redirect, Reject} {
		h := newHandler(newFake("n2").follow(nil), testOptions{Forward: mode})
		for _, c := range [][3]string{{"POST", "/key", `{"a":"b"}`}, {"DELETE", "/key/a", ""}, {"POST", "/join", `{"id":"n3","addr":"h:1"}`}, {"DELETE", "/cluster/n3", ""}} {
			w := call(h, c[0], c[1], c[2])
			wantProblem(t, w.Code, w.Header(), w.Body.String(), 503, api.CodeNoLeader)
			if w.Header().Get("Retry-After") != "1" {
				t.Errorf("%v: no Retry-After", c)
			}
		}
	}
}

func TestLeaderAddressUnknown(t *testing.T) {
	for mode, status := range map[Forward]int{Proxy: 503, Redirect: 503, Reject: 421} {
		h := newHandler(newFake("n2").follow(&node.Peer{ID: "n1"}), testOptions{Forward: mode})
		w := call(h, "DELETE", "/key/a", "")
		if w.Code != status {
			t.Errorf("%v: got %d, want %d", mode, w.Code, status)
		}
	}
}

// Two followers that each consider the other the leader forward a request only once.
func TestForwardsOnlyOnce(t *testing.T) {
	for _, mode := range []Forward{Proxy, Redirect, Reject} {
		a, b := newFake("a"), newFake("b")
		as := serve(t, a, testOptions{})
		bs := serve(t, b, testOptions{Forward: mode})
		a.follow(at("b", bs))
		b.follow(at("a", as))
		for _, c := range [][3]string{{"POST", "/key", `{"a":"b"}`}, {"DELETE", "/key/a", ""}, {"POST", "/join", `{"id":"n3","addr":"h:1"}`}, {"DELETE", "/cluster/n3", ""}} {
			resp, body := callServer(t, c[0], as.URL+c[1], c[2])
			wantProblem(t, resp.StatusCode, resp.Header, body, 503, api.CodeNotLeader)
			if got := resp.Header.Get(api.HeaderNode); got != "b" {
				t.Errorf("%v answered by %s, want b", c, got)
			}
		}
		if a.proposed()+b.proposed()+len(a.joins)+len(b.joins) != 0 {
			t.Error("something was proposed")
		}
	}
}

// Leadership that moves between the check and the proposal costs one hop, not
// an error.
func TestLeadershipMovesDuringRequest(t *testing.T) {
	leader, follower := newFake("n1"), newFake("n2") // n2 still considers itself the leader
	ls := serve(t, leader, testOptions{})
	follower.propose = func(context.Context) (fsm.Result, error) {
		return fsm.Result{}, &node.NotLeaderError{Leader: *at("n1", ls)}
	}
	for mode, status := range map[Forward]int{Proxy: 200, Redirect: 307, Reject: 421} {
		fs := serve(t, follower, testOptions{Forward: mode})
		if resp, body := callServer(t, "POST", fs.URL+"/key", `{"a":"b"}`); resp.StatusCode != status {
			t.Errorf("%v: got %d %s, want %d", mode, resp.StatusCode, body, status)
		}
	}
	if leader.proposed() != 1 {
		t.Errorf("got %d proposals, want 1", leader.proposed())
	}
}

// refuseConn is a network where nothing listens. The port of a closed server may have been reused.
func refuseConn(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

// bodyOf has a valid body for each method that takes one.
var bodyOf = map[string]string{"POST": `{"a":"b"}`, "PUT": "b"}

func TestLeaderUnreachable(t *testing.T) {
	fs := serve(t, newFake("n2").follow(&node.Peer{ID: "n1", HTTPAddr: "n1:1"}), testOptions{Dial: refuseConn})
	for _, method := range []string{"POST /key", "DELETE /key/a"} {
		method, path, _ := strings.Cut(method, " ")
		resp, body := callServer(t, method, fs.URL+path, bodyOf[method])
		p := wantProblem(t, resp.StatusCode, resp.Header, body, 503, api.CodeLeaderUnreachable)
		if p.Outcome != "" || resp.Header.Get("Retry-After") != "1" {
			t.Errorf("got outcome %q, Retry-After %q", p.Outcome, resp.Header.Get("Retry-After"))
		}
	}
}

// If the connection to the leader breaks after a request was sent, each write reaches it only once,
// on both new and reused connections, and its outcome is reported as unknown.
func TestLeaderDiesMidRequest(t *testing.T) {
	leader := newFake("n1")
	ls := serve(t, leader, testOptions{})
	fs := serve(t, newFake("n2").follow(at("n1", ls)), testOptions{})
	for i, method := range []string{"POST /key", "PUT /key/a", "DELETE /key/a", "POST /key", "PUT /key/a", "DELETE /key/a"} {
		method, path, _ := strings.Cut(method, " ")
		if i < 3 { // leaves a connection to be used again
			leader.propose = nil
			if resp, body := callServer(t, "DELETE", fs.URL+"/key/warm", ""); resp.StatusCode != http.StatusOK {
				t.Fatalf("warming: %d %s", resp.StatusCode, body)
			}
		}
		leader.propose = func(context.Context) (fsm.Result, error) {
			ls.CloseClientConnections()
			return fsm.Result{}, nil
		}
		before := leader.proposed()
		resp, body := callServer(t, method, fs.URL+path, bodyOf[method])
		p := wantProblem(t, resp.StatusCode, resp.Header, body, 504, api.CodeOutcomeUnknown)
		if p.Outcome != "unknown" {
			t.Errorf("outcome: got %q", p.Outcome)
		}
		if got := leader.proposed() - before; got != 1 {
			t.Errorf("%s %s (%d): the leader got it %d times, want once", method, path, i, got)
		}
	}
}

// A follower that gives up on a leader that has the write reports an unknown outcome.
func TestLeaderIsSilent(t *testing.T) {
	leader := newFake("n1")
	ctx, giveUp := context.WithCancel(t.Context())
	release := make(chan struct{})
	leader.propose = func(context.Context) (fsm.Result, error) {
		giveUp()
		<-release
		return fsm.Result{}, nil
	}
	ls := serve(t, leader, testOptions{})
	defer close(release)
	h := newHandler(newFake("n2").follow(at("n1", ls)), testOptions{})
	defer h.stop()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "POST", "/key", strings.NewReader(`{"a":"b"}`)))
	wantProblem(t, w.Code, w.Header(), w.Body.String(), 504, api.CodeOutcomeUnknown)
}

// A follower does not wait for a leader that was replaced.
func TestLeaderIsReplacedDuringRequest(t *testing.T) {
	leader, follower, _, url := pair(t, Proxy)
	release := make(chan struct{})
	defer close(release)
	leader.propose = func(context.Context) (fsm.Result, error) {
		follower.follow(&node.Peer{ID: "n3"})
		<-release
		return fsm.Result{}, nil
	}
	resp, body := callServer(t, "POST", url+"/key", `{"a":"b"}`)
	wantProblem(t, resp.StatusCode, resp.Header, body, 504, api.CodeOutcomeUnknown)
	if !strings.Contains(body, "n3 is now the leader") {
		t.Errorf("it does not say why: %s", body)
	}
}

// Another server at the leader's address is not mistaken for it, and redirects are not followed.
func TestLeaderIsNotKeyval(t *testing.T) {
	for _, status := range []int{200, 302, 404} {
		other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
		}))
		fs := serve(t, newFake("n2").follow(at("n1", other)), testOptions{})
		resp, body := callServer(t, "POST", fs.URL+"/key", `{"a":"b"}`)
		if p := wantProblem(t, resp.StatusCode, resp.Header, body, 502, api.CodeBadGateway); p.Outcome != "" {
			t.Errorf("outcome: got %q of what was not sent", p.Outcome)
		}
		other.Close()
	}
}

// The leader gets only the client headers that it needs.
func TestForwardedRequest(t *testing.T) {
	streams, operations := make(chan http.Header, 1), make(chan mux.Operation, 1)
	ls := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "n1")
		if r.URL.Path != pathStream {
			return
		}
		streams <- r.Header
		w.Header().Set("Content-Type", mux.Type)
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex()
		_ = control.Flush()
		for in := bufio.NewReader(r.Body); ; {
			o, err := mux.ReadOperation(in, 1<<20)
			if err != nil {
				return
			}
			if o.Method == http.MethodPost {
				operations <- o
			}
			_, _ = w.Write((&mux.Result{Number: o.Number, Status: http.StatusOK}).Append(nil))
			_ = control.Flush()
		}
	}))
	defer ls.Close()
	h := newHandler(newFake("n2").follow(at("n1", ls)), testOptions{})
	defer h.stop()
	r := httptest.NewRequest(http.MethodPost, "/key", strings.NewReader(`{"a":"b"}`))
	r.Header.Set("Idempotency-Key", "1")
	r.Header.Set("X-Idempotency-Key", "1")
	r.Header.Set("Cookie", "c=1")
	h.ServeHTTP(httptest.NewRecorder(), r)
	if o := <-operations; string(o.Fields) != "\nIdempotency-Key: 1" {
		t.Errorf("the leader got %q", o.Fields)
	}
	if got := <-streams; got.Get(api.HeaderForwardedBy) != "n2" || got.Get(api.HeaderForwardedIn) != "c1" {
		t.Errorf("the leader got %v", got)
	}
}

// otherClusterNode is a node of another cluster.
type otherClusterNode struct{ *fakeNode }

func (s otherClusterNode) Status() node.Status {
	status := s.fakeNode.Status()
	status.ClusterID = "c2"
	return status
}

// A leader that lost its directory and bootstrapped another cluster is still the leader to
// followers that have not noticed. It must not accept their writes.
func TestProxyToAnotherCluster(t *testing.T) {
	stranger, follower := newFake("n1"), newFake("n2")
	ls := serve(t, otherClusterNode{stranger}, testOptions{})
	fs := serve(t, follower.follow(at("n1", ls)), testOptions{})
	for _, call := range []struct{ method, path, body string }{
		{"POST", "/key", `{"a":"1"}`}, {"DELETE", "/key/a", ""}, {"DELETE", "/cluster/n3", ""}, {"POST", "/join", `{"id":"n3","addr":"n3:12000"}`},
	} {
		resp, body := callServer(t, call.method, fs.URL+call.path, call.body)
		p := wantProblem(t, resp.StatusCode, resp.Header, body, 503, api.CodeNotLeader)
		if p.Outcome != "" || !strings.Contains(p.Detail, "c1") || !strings.Contains(p.Detail, "c2") {
			t.Errorf("%s %s: %+v", call.method, call.path, p)
		}
	}
	if stranger.proposed() != 0 || len(stranger.removals) != 0 || len(stranger.joins) != 0 {
		t.Errorf("it took %d writes, %d removals and %d joins", stranger.proposed(), len(stranger.removals), len(stranger.joins))
	}
	if _, body := callServer(t, "GET", fs.URL+"/cluster", ""); !strings.Contains(body, `"cluster_id":"c1"`) {
		t.Errorf("GET /cluster tells of another cluster: %s", body)
	}
}

// A transaction counts for its own prefix, so only the prefix with much in flight needs a second stream.
func TestForwardedTransactionsAreGroupedByPrefix(t *testing.T) {
	leader, arrived, release := newFake("n1"), make(chan struct{}), make(chan struct{})
	leader.propose = func(context.Context) (fsm.Result, error) {
		arrived <- struct{}{}
		<-release
		return fsm.Result{}, node.ErrBusy
	}
	var streams atomic.Int32
	h := newHandler(newFake("n2").follow(at("n1", serve(t, leader, testOptions{}))), testOptions{
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			streams.Add(1)
			return new(net.Dialer).DialContext(ctx, network, addr)
		},
	})
	defer h.stop()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer close(release)
	send := func(key string, size int) (streamsUsed int32) {
		body := fmt.Sprintf(`{"success":[{"op":"put","key":%q,"value":%q}]}`, key, strings.Repeat("v", size))
		sending.Go(func() {
			h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "POST", "/txn", strings.NewReader(body)))
		})
		<-arrived
		return streams.Load()
	}
	before := send("flood/1", 100<<10)
	if got := send("other/1", 100<<10); got != before {
		t.Errorf("got %d connections after a write to another prefix, want %d", got, before)
	}
	if got := send("flood/2", 100<<10); got == before {
		t.Error("a write to the flooding prefix did not open another connection")
	}
}
