package etcdapi

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// Version is the etcd release whose API this package serves. Kubernetes checks it.
const Version = "3.7.5"

// storageVersion is the storage version that this etcd release reports.
const storageVersion = "3.7.0"

// Node is what the API needs from a [*node.Node], which documents the methods.
type Node interface {
	httpapi.Node

	Replayed() bool
	StoredStatus(ctx context.Context) (node.Status, error)
	StoredView(ctx context.Context) (*fsm.View, error)

	EtcdID() uint64
	AnnounceMember(ctx context.Context, a node.Announcement) (uint64, error)
	SetPeerURLs(ctx context.Context, id uint64, urls []string) error
	RemoveByEtcdID(ctx context.Context, id uint64) error
}

// Config configures a [Server].
type Config struct {
	Node Node
	// Service is the node's. [New] registers the server with it, for forwarded calls.
	Service *service.Service
	// HTTP is the API on whose port calls arrive. It knows their connections and certificates.
	HTTP *httpapi.Handler
	// Progress is the interval between progress notifications to idle watches that ask for
	// them. The default is 10 minutes.
	Progress time.Duration
	// Timeout limits how long a call waits, for example for an election. The default is 7
	// seconds, as in etcd.
	Timeout time.Duration
	// Observe is called after each call with its method, the HTTP status for its code, and its
	// duration. It may be nil.
	Observe func(method string, status int, took time.Duration)
	// Meter counts calls and their bytes. It may be nil.
	Meter Meter

	// Keepalive applies to gRPC's own transport. For net/http, call its Configure.
	Keepalive Keepalive

	// CheckDisk returns an error while the node's disk hangs, for the health checks. It may be nil.
	CheckDisk func() error

	// CertificateLogins means that the name in a client certificate counts as a user.
	CertificateLogins bool

	// HoldWrites reports whether writes must wait, as they do for a leader. It may be nil.
	HoldWrites func() bool
	// OnLostWrite is as in [httpapi.Options]. It may be nil.
	OnLostWrite func(code string, refused bool)
	Logger      *slog.Logger // nil discards
}

// Server serves the API.
type Server struct {
	Config
	node    Node
	service *service.Service
	cluster uint64 // the numeric id, as etcd uses it
	methods map[string]*method
	meters  map[string]*methodMeter
	json    map[string]*jsonCall // by path
	origin  *http.CrossOriginProtection
	sockets *sockets
	changes watchChanges

	grpc     *grpc.Server        // serves conns
	conns    *connqueue.Listener // hijacked connections
	tls      *grpc.Server        // serves tlsConns
	tlsConns *connqueue.Listener // connections from RouteHTTP2
	http2    *grpc.Server        // serves calls on connections that net/http owns

	anonymous *Caller // shared by all calls without authentication and limits
	tokens    tokenCache
	refused   refusedWrite
	leader    leaderCheck
	renewing  pool
	health    *health.Server
	ending    context.Context
	end       context.CancelFunc // ends long-lived calls

	caughtUp atomic.Bool // see hasCaughtUp

	saving chan struct{} // holds a value for each snapshot that is being sent

	pb.UnimplementedKVServer // see handle
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer
}

const (
	// maxRequest is etcd's default request size limit, and maxOverhead its allowance for the
	// rest of a message.
	maxRequest  = 1536 << 10
	maxOverhead = 512 << 10

	// workers is the number of goroutines that are reused for calls, so that their stacks need
	// not grow again. Additional concurrent calls get their own goroutines.
	workers = 256

	// readBuffer is what each connection reads at once, in bytes. An API server of Kubernetes has
	// about 60 connections to each member. Longer messages bypass the buffer.
	readBuffer = 8 << 10

	// The flow control windows, in bytes. If they are not fixed, gRPC estimates them by sending a
	// ping for each request that arrives alone. Only streamWindow limits what is buffered.
	streamWindow = 1 << 20
	connWindow   = 16 << 20

	// These limits of a TLS connection are those of [httpapi.NewServer].
	maxStreams     = 10_000
	maxHeaderBytes = 64 << 10
	idleTimeout    = 3 * time.Minute
)

// New returns a server for c. Call [Server.Drain] before closing the node.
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
	s := &Server{Config: c, node: c.Node, service: c.Service, cluster: idOf(c.Node.Status().ClusterID)}
	s.saving = make(chan struct{}, maxSnapshots)
	s.changes = s.newWatchChanges(s.service.Watches())
	s.anonymous = s.service.NewCaller(service.Origin{})
	s.newGRPCServers()
	s.health = health.NewServer() // reports SERVING until the server is drained, as in etcd
	s.ending, s.end = context.WithCancel(context.Background())
	s.leader.node = c.Node
	s.renewing.work, s.renewing.ended = make(chan func()), s.ending.Done()
	s.methods = s.register()
	s.meters = s.newMeters()
	s.json, s.origin = jsonCalls(s.services()), http.NewCrossOriginProtection()
	s.conns, s.tlsConns, s.sockets = connqueue.New(&net.TCPAddr{}), connqueue.New(&net.TCPAddr{}), newSockets()
	s.service.Register(service.Calls{Call: s.Call, Command: s.Command})
	go func() { _ = s.grpc.Serve(s.conns) }() // until it is stopped
	go func() { _ = s.tls.Serve(s.tlsConns) }()
	return s
}

// newGRPCServers creates a gRPC server for each way in which calls arrive.
func (s *Server) newGRPCServers() {
	newServer := func(more ...grpc.ServerOption) *grpc.Server {
		return grpc.NewServer(append(more,
			grpc.MaxSendMsgSize(1<<31-1),
			grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connWindow),
			grpc.Creds(fromHTTP{}), grpc.ForceServerCodecV2(newCodec(s.Meter)), grpc.ReadBufferSize(readBuffer),
			grpc.UnaryInterceptor(s.unary), grpc.StreamInterceptor(s.stream),
		)...)
	}
	alive := s.Keepalive.parameters()
	s.http2 = newServer() // few calls arrive through net/http, so it has no workers
	s.grpc = newServer(grpc.NumStreamWorkers(workers), grpc.KeepaliveParams(alive), grpc.KeepaliveEnforcementPolicy(s.Keepalive.policy()))
	alive.MaxConnectionIdle = idleTimeout
	s.tls = newServer(
		grpc.NumStreamWorkers(workers), grpc.KeepaliveParams(alive), grpc.MaxConcurrentStreams(maxStreams), grpc.MaxHeaderListSize(maxHeaderBytes),
		// Like net/http, it does not limit pings. Zero would mean the default.
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Nanosecond, PermitWithoutStream: true}),
	)
}

// grpcService is a gRPC service and its implementation.
type grpcService struct {
	*grpc.ServiceDesc
	impl any
}

func (s *Server) services() []grpcService {
	return []grpcService{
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

// register registers all services and returns their unary methods.
func (s *Server) register() map[string]*method {
	all := map[string]*method{}
	for _, d := range s.services() {
		later := decodingLater(d.ServiceDesc)
		s.grpc.RegisterService(later, d.impl)
		s.tls.RegisterService(later, d.impl)
		s.http2.RegisterService(later, d.impl)
		for _, m := range d.Methods {
			name := "/" + d.ServiceName + "/" + m.MethodName
			all[name] = &method{name: name, impl: d.impl, handler: m.Handler, answer: answerOf(describe(d.ServiceName, m.MethodName))}
		}
	}
	all[renewCall] = &method{name: renewCall, impl: s, handler: renewHandler, answer: answerOf(describe(pb.Lease_ServiceDesc.ServiceName, "LeaseKeepAlive"))}
	return all
}

// describe returns a method's descriptor, which exists because the service was generated from
// it.
func describe(service, name string) protoreflect.MethodDescriptor {
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + name))
	if err != nil {
		panic(err)
	}
	return d.(protoreflect.MethodDescriptor)
}

// answerOf returns a method's response type.
func answerOf(m protoreflect.MethodDescriptor) protoreflect.MessageType {
	answer, err := protoregistry.GlobalTypes.FindMessageByName(m.Output().FullName())
	if err != nil {
		panic(err)
	}
	return answer
}

// Drain shuts the server down gracefully: it refuses new calls, ends long-lived ones, and lets
// the others finish until ctx ends. Calls on connections that net/http owns are left to that
// server's Shutdown, because gRPC would abort them.
func (s *Server) Drain(ctx context.Context) {
	s.health.Shutdown()
	s.end()
	context.AfterFunc(ctx, s.http2.Stop)
	var stopping sync.WaitGroup
	for _, g := range []*grpc.Server{s.grpc, s.tls} {
		stopping.Go(func() {
			defer context.AfterFunc(ctx, g.Stop)()
			g.GracefulStop()
		})
	}
	stopping.Wait()
	s.sockets.drain(ctx)
}

// idOf returns the numeric etcd id of a cluster, or of a member that has no stored id.
func idOf(name string) uint64 { return node.HashID(name) }

// header returns the response header for a revision.
func (s *Server) header(revision uint64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: s.cluster, MemberId: s.member(), Revision: etcdRevision(revision), RaftTerm: s.node.Term()}
}

// preface is the first part of the HTTP/2 connection preface, which net/http passes to the
// handler as a request.
const preface = "PRI * HTTP/2.0\r\n\r\n"

// legacyJSONPrefix is the path prefix of etcd 3.3. Newer releases still accept it for /v3/.
const legacyJSONPrefix = "/v3beta/"

// Handler serves gRPC, JSON and etcd's probe paths, and passes all other requests to next.
func (s *Server) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == "PRI" && r.RequestURI == "*" && r.ProtoMajor == 2:
			s.hijackConn(w, r)
		case r.ProtoMajor == 2 && isGRPCType(r.Header.Get("Content-Type")):
			if err := httpapi.CheckConnLimit(r.Context()); err != nil {
				w.Header().Set("Connection", "close")
				reply.Status(w, codes.Unavailable, err.Error())
				return
			}
			if wasRefused(r) { // sends GOAWAY, so that later calls come on a new connection
				w.Header().Set("Connection", "close")
			}
			// Calls may run indefinitely.
			control := http.NewResponseController(w)
			_ = control.SetReadDeadline(time.Time{})
			_ = control.SetWriteDeadline(time.Time{})
			s.http2.ServeHTTP(w, r.WithContext(withCarrier(r)))
		case strings.HasPrefix(r.URL.Path, "/v3/"), strings.HasPrefix(r.URL.Path, legacyJSONPrefix):
			s.serveJSON(w, r)
		case r.URL.Path == "/version":
			s.serveProbe(w, r, probeVersion)
		case r.URL.Path == "/health":
			s.serveProbe(w, r, s.probeHealth)
		case isHealthCheck(r):
			s.serveHealthCheck(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// hijackConn hands a connection to the gRPC server. net/http serves HTTP/2 only if it was
// negotiated in the TLS handshake.
func (s *Server) hijackConn(w http.ResponseWriter, r *http.Request) {
	free, err := httpapi.CountHijacked(r)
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
	s.conns.Add(&replayConn{Conn: conn, read: io.MultiReader(strings.NewReader(preface), unread(read.Reader), conn), free: free, opener: r})
}

// unread returns the bytes that were read ahead from a connection.
func unread(b *bufio.Reader) io.Reader { return io.LimitReader(b, int64(b.Buffered())) }

// replayConn is a connection that first replays the bytes already read from it.
type replayConn struct {
	net.Conn
	read io.Reader
	free func() // releases its slot in the HTTP port's connection limit

	opener *http.Request // its HTTP/2 preface; nil for a connection from RouteHTTP2
}

// Read implements net.Conn.
func (c *replayConn) Read(p []byte) (int, error) { return c.read.Read(p) }

// Close implements net.Conn.
func (c *replayConn) Close() error {
	defer c.free()
	return c.Conn.Close()
}

// fromHTTP is the transport credentials for connections whose TLS handshake, if any, the HTTP
// port has already done.
type fromHTTP struct{}

// ServerHandshake implements credentials.TransportCredentials.
func (fromHTTP) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if conn, ok := c.(*http2Conn); ok {
		return c, connInfo{conn.opener, conn}, nil
	}
	return c, connInfo{opener: c.(*replayConn).opener}, nil
}

// connInfo is the credentials.AuthInfo of a connection on gRPC's own transport.
type connInfo struct {
	opener *http.Request
	http2  *http2Conn // nil for a hijacked connection
}

// AuthType implements credentials.AuthInfo.
func (connInfo) AuthType() string { return "http" }

// connInfoOf returns the zero value for a call that is not on gRPC's own transport.
func connInfoOf(ctx context.Context) (info connInfo) {
	if p, ok := peer.FromContext(ctx); ok {
		info, _ = p.AuthInfo.(connInfo)
	}
	return info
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
