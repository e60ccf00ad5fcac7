package etcdapi

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// socket is a WebSocket client.
type socket struct {
	*websocket.Conn
	t   *testing.T
	ctx context.Context
}

// dialSocket returns the status of the handshake, and a client if that is 101.
func dialSocket(t *testing.T, url string, o *websocket.DialOptions) (*socket, int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	conn, resp, err := websocket.Dial(ctx, url, o) //nolint:bodyclose // Dial closes it
	if resp == nil {
		t.Fatal(err)
	}
	if err != nil {
		return nil, resp.StatusCode
	}
	t.Cleanup(func() { _ = conn.CloseNow() })
	conn.SetReadLimit(-1)
	return &socket{conn, t, ctx}, resp.StatusCode
}

func openSocket(t *testing.T, n *testNode, path string, protocols ...string) *socket {
	t.Helper()
	s, status := dialSocket(t, "ws://"+n.addr+path, &websocket.DialOptions{Subprotocols: protocols})
	if s == nil {
		t.Fatalf("the handshake at %s: got %d, want 101", path, status)
	}
	return s
}

// watchSocket returns a client that watches a key.
func watchSocket(t *testing.T, n *testNode, key string, protocols ...string) *socket {
	t.Helper()
	s := openSocket(t, n, "/v3/watch", protocols...)
	s.send(`{"create_request":{"key":"` + b64(key) + `"}}`)
	s.expect(`{"result":{"created":true}}`)
	return s
}

func (s *socket) send(text string) {
	s.t.Helper()
	if err := s.Write(s.ctx, websocket.MessageText, []byte(text)); err != nil {
		s.t.Fatal(err)
	}
}

// expect checks that the next message is a single JSON object that contains want, ignoring its header.
func (s *socket) expect(want string) {
	s.t.Helper()
	kind, text, err := s.Read(s.ctx)
	got := withoutHeader(string(text))
	if err != nil || kind != websocket.MessageText || !strings.Contains(got, want) || strings.Contains(got, "\n") {
		s.t.Fatalf("got %v %.300q, %v, want %.300s", kind, got, err, want)
	}
}

func (s *socket) expectClose(want websocket.StatusCode) {
	s.t.Helper()
	if _, text, err := s.Read(s.ctx); websocket.CloseStatus(err) != want {
		s.t.Fatalf("got %s, %v, want %v", text, err, want)
	}
}

func awaitWatches(t *testing.T, n *testNode, want int) {
	t.Helper()
	await(t, "the number of watches", func() bool { return n.server.service.Watches().Count() == want })
}

func TestWebSocketWatch(t *testing.T) {
	nodes := startNodes(t, 2)
	s := watchSocket(t, nodes[1], "a")
	put(t, nodes[0], "a", "1")
	s.expect(`{"result":{"events":[{"kv":{"key":"YQ==","create_revision":"2","mod_revision":"2","version":"1","value":"MQ=="}}]}}`)
	s.send("\n")
	s.send(`{"create_request":{"key":"Yg==","watch_id":"7"}}` + "\n" + `{"cancel_request":{}}` + "\n")
	s.expect(`{"result":{"watch_id":"7","created":true}}`)
	s.expect(`{"result":{"canceled":true}}`)
	large := strings.Repeat("x", 2*maxStreamedMessage) // only requests are bounded
	put(t, nodes[0], "b", large)
	s.expect(b64(large))
	awaitWatches(t, nodes[1], 1)
	if err := s.Close(websocket.StatusNormalClosure, ""); err != nil {
		t.Error(err)
	}
	awaitWatches(t, nodes[1], 0)
}

func TestWebSocketKeepAlive(t *testing.T) {
	n := startNodes(t, 2)[1]
	doHTTP(t, n, "POST", "/v3/lease/grant", `{"TTL":"600","ID":"1"}`)
	s := openSocket(t, n, "/v3beta/lease/keepalive")
	for range 2 {
		s.send(`{"ID":1}`)
		s.expect(`{"result":{"ID":"1","TTL":"600"}}`)
	}
}

// A server-streaming call ignores further requests, and still notices when its client disconnects.
func TestWebSocketObserve(t *testing.T) {
	n := startNodes(t, 1)[0]
	doHTTP(t, n, "POST", "/v3/lease/grant", `{"TTL":"600","ID":"1"}`)
	doHTTP(t, n, "POST", "/v3/election/campaign", `{"name":"ZQ==","lease":"1","value":"MQ=="}`)
	s := openSocket(t, n, "/v3/election/observe")
	for range 3 {
		s.send(`{"name":"ZQ=="}`)
	}
	s.expect(`"value":"MQ=="`)
	awaitWatches(t, n, 1)
	_ = s.CloseNow()
	awaitWatches(t, n, 0)
}

// A unary call returns the same response as with POST, and then closes the connection.
func TestWebSocketUnaryCalls(t *testing.T) {
	n := startNodes(t, 2)[1]
	for _, c := range []struct {
		path, request, want string
		code                websocket.StatusCode
	}{
		{"/v3/kv/put", `{"key":"YQ=="}`, `{}`, websocket.StatusNormalClosure},
		{"/v3/kv/range", `{"key":"YQ==","count_only":true}`, `{"count":"1"}`, websocket.StatusNormalClosure},
		{"/v3/kv/range", `{}`, `{"code":3,"message":"etcdserver: key is not provided"}`, websocket.StatusPolicyViolation},
	} {
		s := openSocket(t, n, c.path)
		s.send(c.request)
		if _, got, err := s.Read(s.ctx); err != nil || withoutHeader(string(got)) != c.want {
			t.Errorf("%s %s: got %s, %v, want %s", c.path, c.request, got, err, c.want)
		}
		s.expectClose(c.code)
	}
}

func TestWebSocketOverTLS(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, web := serveTLS(t, n.Node, n.server.Config)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trusting(web)}}
	s, status := dialSocket(t, web.URL+"/v3/watch", &websocket.DialOptions{HTTPClient: client})
	if s == nil {
		t.Fatalf("got %d, want 101", status)
	}
	s.send(`{"create_request":{"key":"YQ=="}}`)
	s.expect(`"created":true`)
}

func TestWebSocketHandshakes(t *testing.T) {
	n := startNodes(t, 1)[0]
	for name, c := range map[string]struct {
		path   string
		header http.Header
		want   int
	}{
		"a page of the node":         {"/v3/watch", http.Header{"Origin": {"http://" + n.addr}}, http.StatusSwitchingProtocols},
		"a page of another site":     {"/v3/watch", http.Header{"Origin": {"http://example.com"}}, http.StatusForbidden},
		"a page at another port":     {"/v3/watch", http.Header{"Origin": {"http://127.0.0.1:1"}}, http.StatusForbidden},
		"a page without an origin":   {"/v3/watch", http.Header{"Origin": {"null"}}, http.StatusForbidden},
		"Sec-Fetch-Site: cross-site": {"/v3/watch", http.Header{"Sec-Fetch-Site": {"cross-site"}}, http.StatusForbidden},
		"a write from another site":  {"/v3/kv/put", http.Header{"Origin": {"http://example.com"}}, http.StatusForbidden},
		"a path that does not exist": {"/v3/nothing", nil, http.StatusNotFound},
	} {
		if _, got := dialSocket(t, "ws://"+n.addr+c.path, &websocket.DialOptions{HTTPHeader: c.header}); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
	if got, text := doHTTP(t, n, "GET", "/v3/watch", "", "Connection", "Upgrade", "Upgrade", "websocket"); got != http.StatusBadRequest {
		t.Errorf("without a version and a key: got %d %s, want 400", got, text)
	}
}

func TestWebSocketBadMessages(t *testing.T) {
	n := startNodes(t, 1)[0]
	s := watchSocket(t, n, "a")
	s.send(`{"create_request":`)
	s.expect(`{"error":{"code":3,`)
	s.expectClose(websocket.StatusPolicyViolation)

	s = watchSocket(t, n, "a")
	request := `{"progress_request":{}}`
	s.send(request + strings.Repeat(" ", maxStreamedMessage-len(request)))
	s.expect(`"watch_id":"-1"`)
	_ = s.Write(s.ctx, websocket.MessageText, make([]byte, maxStreamedMessage+1)) // the node may close first
	s.expectClose(websocket.StatusMessageTooBig)
	awaitWatches(t, n, 0)
}

// A token is accepted as a subprotocol or in a header. A watch ends when the permission for its key is
// revoked.
func TestWebSocketAuthentication(t *testing.T) {
	n := startNodes(t, 1, withPasswords, withCertificates())[0]
	addUser(t, n, "root", "secret")
	addUser(t, n, "anna", "pw")
	must[any](t)(n.AuthEnable(t.Context(), &pb.AuthEnableRequest{}))
	root := as(t, n, "root", "secret")
	token := must[*pb.AuthenticateResponse](t)(n.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "anna", Password: "pw"})).Token
	for _, o := range []websocket.DialOptions{{}, {Subprotocols: []string{"Bearer", "wrong"}}, {HTTPHeader: http.Header{"Cookie": {"token=" + token}}}} {
		s, _ := dialSocket(t, "ws://"+n.addr+"/v3/watch", &o)
		s.expect(`{"error":`)
		s.expectClose(websocket.StatusPolicyViolation)
	}
	byHeader, _ := dialSocket(t, "ws://"+n.addr+"/v3/watch", &websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {token}}})
	byHeader.send(`{"create_request":{"key":"Yg=="}}`)
	byHeader.expect("permission denied")

	s := watchSocket(t, n, "anna", "Bearer", token)
	if got := s.Subprotocol(); got != "Bearer" {
		t.Errorf("got the subprotocol %q, want Bearer", got)
	}
	must[any](t)(n.Put(root, &pb.PutRequest{Key: []byte("anna")}))
	s.expect(`"events"`)
	must[any](t)(n.RoleRevokePermission(root, &pb.AuthRoleRevokePermissionRequest{Role: "anna", Key: []byte("anna"), RangeEnd: []byte("anna\xff")}))
	must[any](t)(n.Put(root, &pb.PutRequest{Key: []byte("anna")}))
	s.expect(`{"result":{"canceled":true,"cancel_reason":"rpc error: code = PermissionDenied`)
	awaitWatches(t, n, 0)
}

// A WebSocket counts toward its client's limit on watches.
func TestWebSocketCountsAsAWatch(t *testing.T) {
	n := startNodes(t, 1)[0]
	if r, err := n.Propose(t.Context(), command.Configure(&commandpb.Settings{MaxRequestsAtOnce: new(uint64(1))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	watchSocket(t, n, "a")
	if status, text := doHTTP(t, n, "POST", "/v3/watch", `{"create_request":{"key":"YQ=="}}`); status != http.StatusTooManyRequests {
		t.Errorf("a watch with POST: got %d %s, want 429", status, text)
	}
	second := openSocket(t, n, "/v3/watch")
	second.expect(`{"error":{"code":8,`)
	second.expectClose(websocket.StatusTryAgainLater)
}

func TestWebSocketCountsAsAConnection(t *testing.T) {
	const limit = 8
	n := startNodes(t, 1, func(_ *node.Node, o *testOptions) { o.MaxConns = limit })[0]
	var last *socket
	for range limit {
		last = watchSocket(t, n, "a")
	}
	if _, status := dialSocket(t, "ws://"+n.addr+"/v3/watch", nil); status != http.StatusServiceUnavailable {
		t.Fatalf("one too many: got %d, want 503", status)
	}
	_ = last.CloseNow()
	await(t, "a place is free", func() bool {
		conn, _, err := websocket.Dial(t.Context(), "ws://"+n.addr+"/v3/watch", nil) //nolint:bodyclose // Dial closes it
		return err == nil && conn.CloseNow() == nil
	})
}

func TestWebSocketEndsAtShutdown(t *testing.T) {
	n := startNodes(t, 1)[0]
	s := watchSocket(t, n, "a")
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		n.server.Drain(t.Context())
	}()
	s.expect(`{"error":{"code":14,"message":"etcdserver: server stopped"}}`)
	s.expectClose(websocket.StatusTryAgainLater)
	<-drained
	if _, status := dialSocket(t, "ws://"+n.addr+"/v3/watch", nil); status != http.StatusServiceUnavailable {
		t.Errorf("after the shutdown: got %d, want 503", status)
	}
}

// A client that stalls in the middle of a frame does not delay shutdown.
func TestStalledWebSocketIsClosedAtShutdown(t *testing.T) {
	n := startNodes(t, 1)[0]
	conn := must[net.Conn](t)(new(net.Dialer).DialContext(t.Context(), "tcp", n.addr))
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	const partOfAFrame = "\x81\xe4\x00\x00\x00\x00{"
	must[int](t)(io.WriteString(conn, "GET /v3/watch HTTP/1.1\r\nHost: "+n.addr+"\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n"+
		"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: "+b64("sixteen bytes ok")+"\r\n\r\n"+partOfAFrame))
	from := bufio.NewReader(conn)
	if line, err := from.ReadString('\n'); !strings.Contains(line, "101") {
		t.Fatalf("got %q, %v, want 101", line, err)
	}
	late, cancel := context.WithCancel(t.Context())
	cancel()
	n.server.Drain(late)
	if _, err := io.Copy(io.Discard, from); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the connection is still open")
	}
}
