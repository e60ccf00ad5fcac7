package etcdapi

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// doHTTP sends a request to a node, and returns the status and the body. It strips the response's
// header field, whose values vary.
func doHTTP(t *testing.T, n *testNode, method, path, body string, headers ...string) (status int, answer string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.addr+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(a.Body)
	if err != nil {
		t.Fatal(err)
	}
	return a.StatusCode, withoutHeader(string(text))
}

func withoutHeader(answer string) string {
	for {
		before, header, found := strings.Cut(answer, `"header":{`)
		if !found {
			return answer
		}
		_, after, _ := strings.Cut(header, "}")
		answer = before + strings.TrimPrefix(after, ",")
	}
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// The expected responses are those of etcd 3.7.4 to the same requests, except for whitespace.
func TestJSONResponsesMatchEtcd(t *testing.T) {
	nodes := startNodes(t, 2)
	for _, c := range []struct {
		path, body string
		status     int
		want       string
	}{
		{"/v3/kv/range", `{"key":"Zm9v"}`, 200, `{}`},
		{"/v3/kv/put", `{"key":"Zm9v","value":"YmFy","lease":"5"}`, 404, `{"code":5,"message":"etcdserver: requested lease not found","error":"etcdserver: requested lease not found"}`},
		{"/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`, 200, `{}`},
		{"/v3/kv/range", `{"key":"Zm9v", "unknown": 3}`, 200, `{"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}`},
		{"/v3/kv/range", `{"key":"Zm9v","sort_order":"DESCEND","keysOnly":true,"limit":1} more`, 200, `{"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1"}],"count":"1"}`},
		{"/v3/kv/range", ``, 400, `{"code":3,"message":"etcdserver: key is not provided","error":"etcdserver: key is not provided"}`},
		{"/v3/kv/range", `{"key":`, 400, `{"code":3,"message":"unexpected EOF","error":"unexpected EOF"}`},
		{
			"/v3/kv/txn", `{"compare":[{"target":"CREATE","key":"Zm9v","create_revision":"2"}],"success":[{"request_txn":{"compare":[],"success":[{"request_put":{"key":"Zm9v","value":"Yg==","prev_kv":true}}]}}],"failure":[]}`, 200,
			`{"succeeded":true,"responses":[{"response_txn":{"succeeded":true,"responses":[{"response_put":{"prev_kv":{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}}}]}}]}`,
		},
		{"/v3/lease/grant", `{"TTL":"100","ID":77}`, 200, `{"ID":"77","TTL":"100"}`},
		{"/v3/lease/keepalive", `{"ID":77}{"ID":"78"}`, 200, `{"result":{"ID":"77","TTL":"100"}}` + "\n" + `{"result":{"ID":"78"}}` + "\n"},
		{"/v3/lease/keepalive", ``, 200, ``},
		{"/v3/kv/lease/timetolive", `{"ID":78}`, 200, `{"ID":"78","TTL":"-1"}`},
		{"/v3/lease/leases", `{}`, 200, `{"leases":[{"ID":"77"}]}`},
		{"/v3/lock/lock", `{"name":"bA==","lease":"5"}`, 500, `{"code":2,"message":"etcdserver: requested lease not found","error":"etcdserver: requested lease not found"}`},
		{"/v3/lock/lock", `{"name":"bA==","lease":"77"}`, 200, `{"key":"` + b64("l/4d") + `"}`},
		{"/v3/lock/unlock", `{}`, 500, `{"code":2,"message":"etcdserver: key is not provided","error":"etcdserver: key is not provided"}`},
		{"/v3/election/leader", `{"name":"ZQ=="}`, 500, `{"code":2,"message":"election: no leader","error":"election: no leader"}`},
		{"/v3/election/resign", `{}`, 500, `{"code":2,"message":"\"leader\" field must be provided","error":"\"leader\" field must be provided"}`},
		{"/v3/lease/revoke", `{"ID":77}`, 200, `{}`},
		{"/v3/", `{}`, 404, `{"code":5,"message":"Not Found","error":"Not Found"}`},
		{"/v3/kv/range/", `{}`, 404, `{"code":5,"message":"Not Found","error":"Not Found"}`},
	} {
		if status, got := doHTTP(t, nodes[1], "POST", c.path, c.body); status != c.status || got != c.want {
			t.Errorf("%s %s:\n got %d %s\nwant %d %s", c.path, c.body, status, got, c.status, c.want)
		}
	}
}

// Each method is served at the paths in its descriptor, including additional bindings.
func TestJSONPaths(t *testing.T) {
	n := startNodes(t, 1)[0]
	for path, want := range map[string]string{
		"/v3/watch": pb.Watch_Watch_FullMethodName, "/v3/kv/lease/revoke": pb.Lease_LeaseRevoke_FullMethodName,
		"/v3/auth/authenticate": pb.Auth_Authenticate_FullMethodName, "/v3/cluster/member/list": pb.Cluster_MemberList_FullMethodName,
		"/v3/maintenance/status": pb.Maintenance_Status_FullMethodName, "/v3/election/observe": "/v3electionpb.Election/Observe",
	} {
		if c := n.server.json[path]; c == nil || c.name != want {
			t.Errorf("%s: got %+v, want %s", path, c, want)
		}
	}
	for _, c := range []struct {
		method, path string
		status       int
		want         string
	}{
		{"GET", "/version", 200, `{"etcdserver":"3.7.5","etcdcluster":"3.7.0","storage":"3.7.0"}`},
		{"GET", "/health", 200, `{"health":"true","reason":""}`},
		{"GET", "/health?serializable=true", 200, `{"health":"true","reason":""}`},
		{"POST", "/health", 405, "Method Not Allowed\n"},
		{"GET", "/v3beta/kv/range", 501, `{"code":12,"message":"Method Not Allowed","error":"Method Not Allowed"}`},
		{"GET", "/v3/kv/range", 501, `{"code":12,"message":"Method Not Allowed","error":"Method Not Allowed"}`},
	} {
		if status, got := doHTTP(t, n, c.method, c.path, ""); status != c.status || got != c.want {
			t.Errorf("%s %s: got %d %s, want %d %s", c.method, c.path, status, got, c.status, c.want)
		}
	}
	for _, path := range []string{"/v3alpha/kv/range", "/v3/kv/nothing"} {
		if status, _ := doHTTP(t, n, "POST", path, `{"key":"Zm9v"}`); status != http.StatusNotFound {
			t.Errorf("%s: got %d", path, status)
		}
	}
}

// The JSON gateway enforces the same limits and rules as the other APIs.
func TestJSONEnforcesLimitsAndOrigin(t *testing.T) {
	n := startNodes(t, 1)[0]
	put := func(size int, headers ...string) (int, string) {
		return doHTTP(t, n, "POST", "/v3/kv/put", fmt.Sprintf(`{"key":"Zm9v","value":"%s"}`, b64(strings.Repeat("x", size))), headers...)
	}
	if status, got := put(1 << 20); status != http.StatusOK {
		t.Errorf("a value of 1 MiB: got %d %s", status, got)
	}
	if status, got := put(5 << 20); status != http.StatusBadRequest || got != `{"code":3,"message":"etcdserver: request is too large","error":"etcdserver: request is too large"}` {
		t.Errorf("a value of 5 MiB: got %d %s", status, got)
	}
	if status, got := put(1, "Sec-Fetch-Site", "cross-site"); status != http.StatusForbidden {
		t.Errorf("from another site's page: got %d %s", status, got)
	}
}

// curl stops sending a body when it gets an error, and waits for the end of the response.
func TestJSONRefusalEndsBeforeBody(t *testing.T) {
	conn, err := net.Dial("tcp", startNodes(t, 1)[0].addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second)) // before the server gives up on the body
	if _, err := io.WriteString(conn, "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 33554432\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), "too large") {
		t.Errorf("got %s %s, %v", resp.Status, body, err)
	}
}

// openJSONStream starts a streaming call. It returns a writer for further requests and a reader of the
// responses.
func openJSONStream(t *testing.T, n *testNode, path, first string) (more io.Writer, lines *bufio.Reader) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	body, to := io.Pipe()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.addr+path, body)
	if err != nil {
		t.Fatal(err)
	}
	go io.WriteString(to, first) //nolint:errcheck // a failed write fails the request
	a, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Body.Close() })
	return to, bufio.NewReader(a.Body)
}

// A client can send further requests on a stream while it reads responses.
func TestJSONStreamIsBidirectional(t *testing.T) {
	more, lines := openJSONStream(t, startNodes(t, 1)[0], "/v3/lease/keepalive", `{"ID":1}`)
	for id := 1; id < 5; id++ {
		line, err := lines.ReadString('\n')
		if want := fmt.Sprintf(`{"result":{"ID":"%d"}}`+"\n", id); err != nil || withoutHeader(line) != want {
			t.Fatalf("got %s, %v, want %s", line, err, want)
		}
		if _, err := fmt.Fprintf(more, ` {"ID":%d}`, id+1); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := io.WriteString(more, `{"ID":[]}`); err != nil {
		t.Fatal(err)
	}
	rest, err := io.ReadAll(lines)
	if err != nil || !strings.Contains(string(rest), `{"error":{"code":3,`) {
		t.Errorf("malformed request: got %s, %v", rest, err)
	}
}

// A stream that fails before its request is read to the end either announces that the connection
// closes, or leaves it usable.
func TestFailedJSONStreamKeepsConnectionConsistent(t *testing.T) {
	open := startNodes(t, 1)[0]
	for n, body := range map[*testNode]string{enforced(t): `{"ID":1}`, open: `{"ID":1}{"ID":[]}` + strings.Repeat(" ", 2000)} {
		conn, err := net.Dial("tcp", n.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		responses := bufio.NewReader(conn)
		for i, closes := 0, false; i < 3 && !closes; i++ {
			_, _ = fmt.Fprintf(conn, "POST /v3/lease/keepalive HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", n.addr, len(body), body)
			resp, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatalf("request %d with %.20s: %v", i+1, body, err)
			}
			_, _ = io.Copy(io.Discard, resp.Body) // a failure shows in the next request
			closes = resp.Close
			_ = resp.Body.Close()
		}
	}
}

// A node that shuts down ends its streams, even if their clients have not finished sending.
func TestJSONStreamEndsAtShutdown(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, lines := openJSONStream(t, n, "/v3/lease/keepalive", `{"ID":1}`)
	if line, err := lines.ReadString('\n'); err != nil {
		t.Fatalf("got %s, %v", line, err)
	}
	n.server.Drain(t.Context())
	rest, err := io.ReadAll(lines)
	if want := `{"error":{"code":14,"message":"etcdserver: server stopped"}}` + "\n"; err != nil || string(rest) != want {
		t.Errorf("got %s, %v, want %s", rest, err, want)
	}
}

// A watch reports other clients' writes, and its client can add watches to the stream.
func TestJSONWatch(t *testing.T) {
	nodes := startNodes(t, 2)
	more, lines := openJSONStream(t, nodes[1], "/v3/watch", `{"create_request":{"key":"YQ==","start_revision":"1"}}`)
	wantLine := func(want string) {
		t.Helper()
		if line, err := lines.ReadString('\n'); err != nil || withoutHeader(line) != `{"result":{`+want+"}}\n" {
			t.Fatalf("got %s, %v, want %s", line, err, want)
		}
	}
	wantLine(`"created":true`)
	put(t, nodes[0], "a", "1")
	wantLine(`"events":[{"kv":{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"MQ=="}}]`)
	if _, err := io.WriteString(more, `{"create_request":{"key":"Yg==","watch_id":"7"}}`); err != nil {
		t.Fatal(err)
	}
	wantLine(`"watch_id":"7","created":true`)
	if _, err := nodes[0].DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: []byte("a")}); err != nil {
		t.Fatal(err)
	}
	wantLine(`"events":[{"type":"DELETE","kv":{"key":"YQ==","mod_revision":"3"}}]`)
}

// A watch ends when its client disconnects, even if there is no event to send.
func TestJSONWatchEndsOnDisconnect(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	ctx, leave := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.addr+"/v3/watch", strings.NewReader(`{"create_request":{"key":"YQ=="}}`))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // read-only
	await(t, "the watch has begun", func() bool { return n.server.service.Watches().Count() == 1 })
	leave()
	await(t, "the watch has ended", func() bool { return n.server.service.Watches().Count() == 0 })
}

// A client that disconnects while it waits for a lock leaves the queue, as with gRPC.
func TestJSONLockWaiterLeavesOnDisconnect(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	for _, id := range []string{"1", "2"} {
		doHTTP(t, n, "POST", "/v3/lease/grant", `{"TTL":"600","ID":"`+id+`"}`)
	}
	doHTTP(t, n, "POST", "/v3/lock/lock", `{"name":"bA==","lease":"1"}`)
	ctx, leave := context.WithCancel(t.Context())
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+n.addr+"/v3/lock/lock", strings.NewReader(`{"name":"bA==","lease":"2"}`))
	if err != nil {
		t.Fatal(err)
	}
	left := make(chan error)
	go func() {
		_, err := http.DefaultClient.Do(r) //nolint:bodyclose // there is no response
		left <- err
	}()
	await(t, "it waits", func() bool { return n.Get([]byte("l/2")).Found })
	leave()
	if err := <-left; err == nil {
		t.Error("acquired a lock that another client holds")
	}
	await(t, "it has left the queue", func() bool { return !n.Get([]byte("l/2")).Found })
}
