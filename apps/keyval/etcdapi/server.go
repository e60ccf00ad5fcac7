package etcdapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"hash/fnv"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
)

// Version is the release of etcd whose API this is. Kubernetes looks at it.
const Version = "3.7.4"

// storageVersion is that of the data which such a release keeps.
const storageVersion = "3.7.0"

// Node is what the API needs of a node.
type Node interface {
	ID() string
	Term() uint64
	Revision() uint64
	Oldest() uint64
	Compacted() (oldest uint64, lossless uint32)
	Leader() (node.Peer, bool)

	Propose(ctx context.Context, c *commandpb.Command) (fsm.Result, error)
	Look(c *commandpb.Command) fsm.Result

	Get(key []byte) node.Read
	GetAt(key []byte, revision uint64) (node.Read, error)
	List(q fsm.Query) (fsm.Page, error)
	Count(r fsm.Range, revision uint64) (keys, at uint64, err error)
	Leases() []node.Lease
	Lease(id uint64) (l node.Lease, keys []string, err error)
	FindLease(id uint64) (l node.Lease, found bool)

	Remove(ctx context.Context, id string, force bool) error
	SetVoting(ctx context.Context, id string, votes bool) error
	MoveLeadership(ctx context.Context, id string) (leader string, err error)

	Limits() fsm.Limits
	Status() node.Status
	Cluster() node.Cluster
	Access() *access.Rules
}

// Config is what a [Server] is made of.
type Config struct {
	Node Node
	// HTTP is the other API of the node. Its Options.Call has to call [Server.Call].
	HTTP *httpapi.Handler
	// Progress is how long a watch that asked for it is quiet until it is told how far it is;
	// default 10 minutes.
	Progress time.Duration
	// Timeout bounds what a call waits for, such as an election; default 7 s, as in etcd.
	Timeout time.Duration
	// Observe is told of each call: its method, the HTTP status that its code stands for, and how
	// long it took. Nil is nobody.
	Observe func(method string, status int, took time.Duration)
	Logger  *slog.Logger // nil discards
}

// Server serves the API.
type Server struct {
	Config
	node    Node
	cluster uint64 // ids, as etcd has them
	member  uint64
	methods map[string]*method
	json    map[string]*jsonCall // by path
	origin  *http.CrossOriginProtection
	grpc    *grpc.Server // of connections that were taken over
	http2   *grpc.Server // of calls on those that net/http keeps
	conns   *listener
	sockets *sockets
	changes watchChanges

	anybody *Caller // while nobody has to be known
	issued  issued
	refused refusedWrite
	health  *health.Server
	ending  context.Context
	end     context.CancelFunc // of the calls that last

	caughtUp atomic.Bool // see hasCaughtUp

	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer
}

const (
	// maxRequest is how many bytes etcd takes by default, and maxOverhead what it allows for the rest
	// of a message.
	maxRequest  = 1536 << 10
	maxOverhead = 512 << 10

	// pingEvery is how often a client may make sure that the server is there. gRPC would cut off
	// whoever does so more often than every 5 minutes.
	pingEvery = 5 * time.Second

	// workers are kept for calls, whose stacks have grown already. More calls at a time have goroutines
	// of their own.
	workers = 256
)

// New returns the server of c. Drain it before the node is closed.
func New(c Config) *Server {
	if c.Progress <= 0 {
		c.Progress = 10 * time.Minute
	}
	if c.Timeout <= 0 {
		c.Timeout = 7 * time.Second
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Server{Config: c, node: c.Node, cluster: idOf(c.Node.Status().ClusterID), member: idOf(c.Node.ID())}
	s.changes = s.newWatchChanges(c.HTTP.Watches())
	s.anybody = c.HTTP.CallerOf(&http.Request{Header: http.Header{}})
	s.grpc, s.http2 = newServers(
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: pingEvery}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 2 * time.Hour, Timeout: 20 * time.Second}),
		grpc.MaxRecvMsgSize(mostValue+maxOverhead),
		grpc.MaxSendMsgSize(1<<31-1),
		grpc.MaxConcurrentStreams(1<<32-1),
		grpc.Creds(fromHTTP{}), grpc.ForceServerCodecV2(newCodec()), grpc.NumStreamWorkers(workers),
		grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream),
	)
	s.health = health.NewServer() // which says that it serves, as in etcd, until it is drained
	s.ending, s.end = context.WithCancel(context.Background())
	s.methods = s.register()
	s.json, s.origin = jsonCalls(s.services()), http.NewCrossOriginProtection()
	s.conns, s.sockets = newListener(), newSockets()
	go func() { _ = s.grpc.Serve(s.conns) }() // until it is stopped
	return s
}

// newServers returns two that are alike.
func newServers(o ...grpc.ServerOption) (one, other *grpc.Server) {
	return grpc.NewServer(o...), grpc.NewServer(o...)
}

// service is one of those that are offered, and who serves it.
type service struct {
	*grpc.ServiceDesc
	by any
}

func (s *Server) services() []service {
	return []service{
		{&pb.KV_ServiceDesc, s},
		{&pb.Watch_ServiceDesc, s},
		{&pb.Lease_ServiceDesc, s},
		{&pb.Cluster_ServiceDesc, s},
		{&pb.Maintenance_ServiceDesc, s},
		{&pb.Auth_ServiceDesc, s},
		{&healthpb.Health_ServiceDesc, s.health},
		{&v3lockpb.Lock_ServiceDesc, lockServer{s: s}},
		{&v3electionpb.Election_ServiceDesc, electionServer{s: s}},
	}
}

// register offers all services.
func (s *Server) register() map[string]*method {
	all := map[string]*method{}
	for _, d := range s.services() {
		s.grpc.RegisterService(d.ServiceDesc, d.by)
		s.http2.RegisterService(d.ServiceDesc, d.by)
		for _, m := range d.Methods {
			name := "/" + d.ServiceName + "/" + m.MethodName
			all[name] = &method{name: name, by: d.by, handler: m.Handler, answer: answerOf(describe(d.ServiceName, m.MethodName))}
		}
	}
	all[renewCall] = &method{name: renewCall, by: s, handler: renewHandler, answer: answerOf(describe(pb.Lease_ServiceDesc.ServiceName, "LeaseKeepAlive"))}
	return all
}

// describe finds the description of a method. Its service was generated from one that has it.
func describe(service, name string) protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + name))
	if err != nil {
		panic(err)
	}
	return d.(protoreflect.MethodDescriptor)
}

// answerOf is what a method answers.
func answerOf(m protoreflect.MethodDescriptor) protoreflect.MessageType {
	answer, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	if err != nil {
		panic(err)
	}
	return answer
}

// Drain takes no more calls, ends those that would last, and lets the others end until ctx does. Those on
// connections that net/http keeps are waited for by Shutdown of its server: gRPC would cut them off.
func (s *Server) Drain(ctx context.Context) {
	s.health.Shutdown()
	s.end()
	context.AfterFunc(ctx, s.http2.Stop)
	defer context.AfterFunc(ctx, s.grpc.Stop)()
	s.grpc.GracefulStop()
	s.sockets.drain(ctx)
}

// idOf is the id of a node or a cluster, which etcd numbers. It fits into a signed number, too.
func idOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64() >> 1
}

// header is that of an answer at a revision.
func (s *Server) header(revision uint64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.cluster, MemberId: s.member, Revision: shown(revision), RaftTerm: s.node.Term()}
}

// preface is how a connection of HTTP/2 begins. net/http hands the first line to a handler, as a
// request.
const preface = "PRI * HTTP/2.0\r\n\r\n"

// jsonBefore is what JSON's paths began with in etcd 3.3. Newer ones still take it for /v3/.
const jsonBefore = "/v3beta/"

// Handler serves the API beside next, on the same port: gRPC, JSON, and the paths by which programs
// look for an etcd.
func (s *Server) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == "PRI" && r.RequestURI == "*" && r.ProtoMajor == 2:
			s.takeOver(w, r)
		case r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc"):
			// Calls last as long as their clients like.
			control := http.NewResponseController(w)
			_ = control.SetReadDeadline(time.Time{})
			_ = control.SetWriteDeadline(time.Time{})
			s.http2.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, "/v3/"), strings.HasPrefix(r.URL.Path, jsonBefore):
			s.serveJSON(w, r)
		case r.URL.Path == "/version":
			s.serveProbe(w, r, tellVersion)
		case r.URL.Path == "/health":
			s.serveProbe(w, r, s.tellHealth)
		case isHealthCheck(r):
			s.serveHealthCheck(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// takeOver serves gRPC on a connection without net/http, which knows HTTP/2 only where both sides have
// agreed on it while they began to encrypt.
func (s *Server) takeOver(w http.ResponseWriter, r *http.Request) {
	free, err := httpapi.KeepPlace(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	conn, read, err := http.NewResponseController(w).Hijack()
	if err != nil {
		free()
		http.Error(w, "gRPC cannot be served on this connection: "+err.Error(), http.StatusHTTPVersionNotSupported)
		return
	}
	_ = conn.SetDeadline(time.Time{})
	s.conns.add(&begun{Conn: conn, read: io.MultiReader(strings.NewReader(preface), unread(read.Reader), conn), free: free})
}

// unread is what was read ahead of a connection.
func unread(b *bufio.Reader) io.Reader { return io.LimitReader(b, int64(b.Buffered())) }

// begun is a connection of which something was read that others are to read.
type begun struct {
	net.Conn
	read io.Reader
	free func() // its place among the connections of the HTTP port
}

// Read implements net.Conn.
func (c *begun) Read(p []byte) (int, error) { return c.read.Read(p) }

// Close implements net.Conn.
func (c *begun) Close() error {
	defer c.free()
	return c.Conn.Close()
}

// listener hands the gRPC server the connections that the HTTP port has accepted.
type listener struct {
	conns chan net.Conn
	ctx   context.Context
	close context.CancelFunc
}

func newListener() *listener {
	l := &listener{conns: make(chan net.Conn)}
	l.ctx, l.close = context.WithCancel(context.Background())
	return l
}

func (l *listener) add(c net.Conn) {
	select {
	case l.conns <- c:
	case <-l.ctx.Done():
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return &net.TCPAddr{} }

// fromHTTP are the credentials of connections whose encryption, if any, the HTTP port has done.
type fromHTTP struct{}

// ServerHandshake implements credentials.TransportCredentials.
func (fromHTTP) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if encrypted, ok := c.(*begun).Conn.(*tls.Conn); ok {
		return c, credentials.TLSInfo{State: encrypted.ConnectionState()}, nil
	}
	return c, nil, nil
}

// ClientHandshake implements credentials.TransportCredentials.
func (fromHTTP) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are for servers")
}

// Info implements credentials.TransportCredentials.
func (fromHTTP) Info() credentials.ProtocolInfo { return credentials.ProtocolInfo{} }

// Clone implements credentials.TransportCredentials.
func (f fromHTTP) Clone() credentials.TransportCredentials { return f }

// OverrideServerName implements credentials.TransportCredentials.
func (fromHTTP) OverrideServerName(string) error { return nil }
