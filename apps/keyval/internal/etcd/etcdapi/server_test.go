package etcdapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// serveTLS serves a node over HTTPS as well, and returns the gRPC server and the HTTPS server.
func serveTLS(t *testing.T, n Node, shared Config) (s *Server, web *httptest.Server) {
	t.Helper()
	return serveTLSWith(t, n, shared, routed(HTTP2Routes{}))
}

// routed returns an argument for serveTLSWith. It sets routes.Server.
func routed(routes HTTP2Routes) func(*Server) *http.Server {
	return func(s *Server) *http.Server {
		web := httpapi.NewServer(s.Handler(s.HTTP), httpapi.Options{})
		routes.Server = func(*tls.ConnectionState) *Server { return s }
		RouteHTTP2(web, routes)
		return web
	}
}

func serveTLSWith(t *testing.T, n Node, shared Config, newServer func(*Server) *http.Server) (s *Server, web *httptest.Server) {
	t.Helper()
	s = New(Config{Node: n, Service: shared.Service, HTTP: shared.HTTP})
	web = httptest.NewUnstartedServer(nil)
	web.Config = newServer(s)
	web.EnableHTTP2 = true
	web.StartTLS()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		s.Drain(ctx)
		web.CloseClientConnections()
		web.Close()
	})
	return s, web
}

func connect(t *testing.T, web *httptest.Server, o ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(web.Listener.Addr().String(), o...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func trusting(web *httptest.Server) *tls.Config {
	authorities := x509.NewCertPool()
	authorities.AddCert(web.Certificate())
	return &tls.Config{RootCAs: authorities, ServerName: "example.com", MinVersion: tls.VersionTLS13}
}

// slowNode blocks a write until release is closed.
type slowNode struct {
	Node
	begun, release chan struct{}
}

func (n slowNode) Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error) {
	close(n.begun)
	select {
	case <-n.release:
		return n.Node.Propose(ctx, c)
	case <-ctx.Done():
		return fsm.Result{}, ctx.Err()
	}
}

// A node that shuts down finishes its calls in flight, including those over HTTPS.
func TestDrainOverHTTPS(t *testing.T) {
	t.Run("gRPC's transport", func(t *testing.T) { testDrainOverHTTPS(t, false) })
	t.Run("net/http", func(t *testing.T) { testDrainOverHTTPS(t, true) })
}

func testDrainOverHTTPS(t *testing.T, perRequest bool) {
	n := startNodes(t, 1)[0]
	slow := slowNode{n.Node, make(chan struct{}), make(chan struct{})}
	s, web := serveTLSWith(t, slow, n.server.Config, routed(HTTP2Routes{PerRequest: func(*tls.ConnectionState) bool { return perRequest }}))
	kv := pb.NewKVClient(connect(t, web, grpc.WithTransportCredentials(credentials.NewTLS(trusting(web)))))
	written := make(chan error, 1)
	go func() {
		_, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		written <- err
	}()
	<-slow.begun
	var stopping sync.WaitGroup
	stopping.Go(func() { s.Drain(t.Context()) })
	stopping.Go(func() { _ = web.Config.Shutdown(t.Context()) }) // returns once the write has finished
	select {
	case err := <-written:
		t.Fatalf("the write was cut off: %v", err)
	case <-time.After(100 * time.Millisecond): // the write is still blocked
	}
	close(slow.release)
	if err := <-written; err != nil {
		t.Errorf("the write in flight: %v", err)
	}
	stopping.Wait()
}

// The number of watches on one connection is not limited by HTTP/2's default.
func TestManyWatchesOverHTTPS(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, web := serveTLS(t, n.Node, n.server.Config)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watches := pb.NewWatchClient(connect(t, web, grpc.WithTransportCredentials(credentials.NewTLS(trusting(web)))))
	for i := range 300 {
		w, err := watches.Watch(ctx)
		if err == nil {
			err = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("a")}}})
		}
		if err == nil {
			_, err = w.Recv()
		}
		if err != nil {
			t.Fatalf("watch %d: %v", i, err)
		}
	}
}

// A TLS client that does not negotiate HTTP/2 with ALPN is served, and is given https URLs.
func TestTLSWithoutALPN(t *testing.T) {
	n := startNodes(t, 1)[0]
	_, web := serveTLS(t, n.Node, n.server.Config)
	conn := connect(t, web, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		return (&tls.Dialer{Config: trusting(web)}).DialContext(ctx, "tcp", addr)
	}))
	r, err := pb.NewClusterClient(conn).MemberList(t.Context(), &pb.MemberListRequest{})
	if err != nil || r.Members[0].ClientURLs[0] != "https://"+n.addr {
		t.Errorf("got %v, %v", r, err)
	}
}

// gRPC connections count toward the node's connection limit until they are closed.
func TestGRPCConnectionsCountTowardLimit(t *testing.T) {
	const limit = 32
	n := startNodes(t, 1, func(_ *node.Node, o *testOptions) { o.MaxConns = limit })[0]
	var open []*grpc.ClientConn
	another := func() error {
		conn, err := grpc.NewClient(n.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		open = append(open, conn)
		_, err = pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("a")})
		return err
	}
	for i := range limit {
		if err := another(); err != nil {
			t.Fatalf("connection %d: %v", i, err)
		}
	}
	if err := another(); status.Code(err) != codes.Unavailable {
		t.Errorf("one too many: got %v", err)
	}
	_ = open[limit].Close() // otherwise it would reconnect
	if status, answer := doHTTP(t, n, http.MethodGet, "/keys", ""); status != http.StatusServiceUnavailable {
		t.Errorf("over HTTP: got %d %s", status, answer)
	}
	_ = open[0].Close()
	await(t, "there is room again", func() bool { return another() == nil })
}

func TestHeldWritesWait(t *testing.T) {
	n := startNodes(t, 1)[0]
	var held atomic.Bool
	s := New(Config{Node: n.Node, Service: n.server.Service, HTTP: n.server.HTTP, Timeout: 50 * time.Millisecond, HoldWrites: held.Load})
	defer s.Drain(t.Context())
	put := func() error {
		_, err := s.propose(withCaller(t.Context(), s.anonymous), command.Write(command.Put([]byte("a"), nil)))
		return err
	}
	held.Store(true)
	if err := put(); !service.FoundNoLeader(err) || n.Revision() != 0 {
		t.Errorf("got %v at revision %d, want a write that waits", err, n.Revision())
	}
	held.Store(false)
	if err := put(); err != nil {
		t.Error(err)
	}
}

func TestOversizedRequestIsNotForwardedOrLogged(t *testing.T) {
	nodes := startNodes(t, 2)
	for _, n := range nodes {
		_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 6<<20)})
		wantError(t, "a put at "+n.ID(), err, rpctypes.ErrGRPCRequestTooLarge)
	}
	for _, m := range slices.Concat(nodes[0].Cluster().Members, nodes[1].Cluster().Members) {
		if m.SentBytes > 1<<20 {
			t.Errorf("%s was sent %d bytes", m.ID, m.SentBytes)
		}
	}
}

// A new value limit applies immediately, both to single values and to whole transactions.
func TestRaisedValueLimit(t *testing.T) {
	nodes := startNodes(t, 2)
	const limit = 4 << 20
	if r, err := nodes[0].Propose(t.Context(), command.Configure(&commandpb.Settings{MaxValueBytes: new(uint64(limit))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	await(t, "both know the limit", func() bool { return nodes[1].Limits().Value == limit })
	for _, n := range nodes {
		large := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, limit)}
		if _, err := n.Put(t.Context(), large); err != nil {
			t.Errorf("a value as large as the limit at %s: %v", n.ID(), err)
		}
		_, err := n.Put(t.Context(), &pb.PutRequest{Key: []byte("a"), Value: make([]byte, limit+1)})
		wantError(t, "a larger one", err, rpctypes.ErrGRPCRequestTooLarge)
		_, err = n.Txn(t.Context(), &pb.TxnRequest{Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: large}},
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("b"), Value: large.Value}}},
		}})
		wantError(t, "two in a transaction", err, rpctypes.ErrGRPCRequestTooLarge)
	}
}

// A large write does not raise a limit that an administrator has set, even if it equals the default.
func TestExplicitValueLimitIsNotRaised(t *testing.T) {
	nodes := startNodes(t, 2)
	if r, err := nodes[0].Propose(t.Context(), command.Configure(&commandpb.Settings{MaxValueBytes: new(uint64(initialValue))})); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	large := &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1_200_000)}
	for _, n := range nodes {
		_, err := n.Put(t.Context(), large)
		wantError(t, "a put of 1.2 MB", err, rpctypes.ErrGRPCRequestTooLarge)
	}
	// This server does not see the setting, as if it were applied just after the check.
	late := &Server{service: nodes[0].server.service, Config: nodes[0].server.Config, node: struct{ Node }{nodes[0].Node}}
	if late.allowLarger(t.Context(), mutationCommand(putOf(large))) || nodes[0].Limits().Value != initialValue {
		t.Errorf("the limit is %d, want %d", nodes[0].Limits().Value, initialValue)
	}
}

// compactingNode has more keys than a page, and a history of one revision. While busy returns true, it
// compacts the newest revision before each use of its state, so a read fails at its second page.
type compactingNode struct {
	Node
	state *fsm.State
	busy  func() bool
}

func newCompactingServer(t *testing.T, busy func() bool) (context.Context, *Server) {
	t.Helper()
	base := startNodes(t, 1)[0]
	puts := make([]*commandpb.Mutation, pageKeys+1)
	for i := range puts {
		puts[i] = command.Put(fmt.Append(nil, i), nil)
	}
	n := compactingNode{base.Node, fsm.New(), busy}
	n.apply(command.Configure(&commandpb.Settings{HistoryRevisions: new(uint64(1))}), command.Write(puts...))
	return withCaller(t.Context(), base.server.anonymous), &Server{service: base.server.service, Config: base.server.Config, node: n}
}

func (n compactingNode) apply(commands ...*commandpb.Command) {
	for _, c := range commands {
		index, _ := n.state.Index()
		n.state.Apply(index+1, 1, []*commandpb.Command{c})
	}
}

func (n compactingNode) State() *fsm.State {
	if write := command.Write(command.Put([]byte("a"), nil)); n.busy() {
		n.apply(write, write, write)
	}
	return n.state
}

// Revisions up to 0 mean the newest, which a compaction cannot take away.
func TestReadsOfNewestRevisionAreRetried(t *testing.T) {
	const compactions = 10 // more than one attempt can meet
	uses := 0
	ctx, s := newCompactingServer(t, func() bool {
		uses++
		return uses <= compactions
	})
	for _, revision := range []int64{0, -1} {
		uses = 0
		if _, err := s.serveRange(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: revision}); err != nil || uses <= compactions {
			t.Errorf("Range at %d: got %v after %d uses of the state", revision, err, uses)
		}
		uses = 0
		if _, err := s.HashKV(ctx, &pb.HashKVRequest{Revision: revision}); err != nil || uses <= compactions {
			t.Errorf("HashKV at %d: got %v after %d uses of the state", revision, err, uses)
		}
	}
}

// A range that keeps running into compaction stops retrying once its client has disconnected.
func TestRangeStopsRetryingWhenCanceled(t *testing.T) {
	var leave context.CancelFunc
	uses := 0
	ctx, s := newCompactingServer(t, func() bool {
		if uses++; uses == 10 {
			leave()
		}
		if uses == 20 {
			t.Fatal("Range kept reading after it was canceled")
		}
		return true
	})
	ctx, leave = context.WithCancel(ctx)
	defer leave()
	if _, err := s.serveRange(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Serializable: true}); err == nil || uses < 10 {
		t.Errorf("got %v after %d uses of the state, want an error once it is canceled", err, uses)
	}
}
