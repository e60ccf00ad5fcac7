package etcdsource

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/address"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcddata"
)

// Config describes how to connect to an etcd.
type Config struct {
	// Addresses lists some or all members, as HOST:PORT. One is used at a time, with failover
	// to the next.
	Addresses []string
	// TLS is nil where etcd serves plain HTTP.
	TLS *tls.Config
	// User and Password are empty if authentication is disabled or uses a client certificate.
	User, Password string
	// RetryTimeout is how long to retry when a member that has responded becomes unavailable.
	RetryTimeout time.Duration
}

// server is a running etcd.
type server struct {
	conn     *grpc.ClientConn
	kv       pb.KVClient
	lease    pb.LeaseClient
	auth     pb.AuthClient
	patience time.Duration

	anonymous bool // TLS is used without a client certificate

	answered   atomic.Bool // it has responded at least once
	dialErrors dialErrors

	user, password string

	mu    sync.Mutex
	open  bool   // authentication is disabled
	token string // from logging in
}

// dialTimeout applies to each member before the next is tried.
const dialTimeout = 5 * time.Second

// Dial returns a source for a running etcd. It connects on first use.
func Dial(c Config) (Source, error) {
	s, err := newServer(c)
	if err != nil {
		return nil, err
	}
	return s, nil
}

func newServer(c Config) (*server, error) {
	s := &server{patience: c.RetryTimeout, user: c.User, password: c.Password}
	members := manual.NewBuilderWithScheme("etcd")
	var all resolver.State
	for _, addr := range c.Addresses {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		all.Endpoints = append(all.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: addr, ServerName: host}}})
	}
	members.InitialState(all)
	secure := insecure.NewCredentials()
	if c.TLS != nil {
		secure = credentials.NewTLS(c.TLS)
		s.anonymous = len(c.TLS.Certificates) == 0
	}
	conn, err := grpc.NewClient("etcd:///",
		grpc.WithResolvers(members),
		grpc.WithTransportCredentials(&observed{secure, &s.dialErrors}),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
			s.dialErrors.note(addr, err)
			return conn, err
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: dialTimeout,
		}),
		// Detect a member that hangs.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	)
	if err != nil {
		return nil, err
	}
	s.conn, s.kv, s.lease, s.auth = conn, pb.NewKVClient(conn), pb.NewLeaseClient(conn), pb.NewAuthClient(conn)
	return s, nil
}

func (s *server) Close() error { return s.conn.Close() }

// dialErrors records why members were unreachable, since gRPC reports that only as text.
type dialErrors struct {
	mu     sync.Mutex
	failed map[string]error // by address
}

func (d *dialErrors) note(addr string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failed == nil {
		d.failed = map[string]error{}
	}
	if delete(d.failed, addr); err != nil {
		d.failed[addr] = err
	}
}

// observed wraps transport credentials to record their handshake errors.
type observed struct {
	credentials.TransportCredentials
	dialErrors *dialErrors
}

// ClientHandshake implements [credentials.TransportCredentials].
func (o *observed) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := o.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if err != nil {
		o.dialErrors.note(conn.RemoteAddr().String(), err)
	}
	return secured, info, err
}

// Clone implements [credentials.TransportCredentials].
func (o *observed) Clone() credentials.TransportCredentials {
	return &observed{o.TransportCredentials.Clone(), o.dialErrors}
}

// try calls etcd, and retries where that can help: during an election or a restart, and when
// the login has expired.
func (s *server) try(ctx context.Context, ask func(context.Context) error) error {
	var end time.Time // the retry deadline, set at the first failure
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		ctx, token, err := s.loggedIn(ctx)
		if err == nil {
			err = ask(ctx)
		}
		now := time.Now()
		switch {
		case err == nil:
			s.answered.Store(true)
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case end.IsZero():
			end = now.Add(s.patience)
		case now.After(end):
			return s.explain(err)
		}
		switch about := rpctypes.Error(err); {
		case token != "" && (errors.Is(about, rpctypes.ErrInvalidAuthToken) || errors.Is(about, rpctypes.ErrAuthOldRevision)):
			s.dropToken(token)
		case status.Code(err) != codes.Unavailable, !s.answered.Load() && !isServerError(err):
			return s.explain(err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// isServerError reports whether an error comes from etcd itself.
func isServerError(err error) bool { return strings.HasPrefix(rpctypes.ErrorDesc(err), "etcdserver: ") }

// loginRequired reports whether the user had to log in.
func (s *server) loginRequired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.token != ""
}

// loggedIn returns a context that carries the token. If there is a user, it logs in first.
func (s *server) loggedIn(ctx context.Context) (with context.Context, token string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.user == "" || s.open {
		return ctx, "", nil
	}
	if s.token == "" {
		made, err := s.auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: s.user, Password: s.password})
		switch {
		case errors.Is(rpctypes.Error(err), rpctypes.ErrAuthNotEnabled):
			s.open = true
			return ctx, "", nil
		case err != nil:
			return ctx, "", err
		}
		s.token = made.GetToken()
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, s.token), s.token, nil
}

// dropToken discards a token, unless it has already been replaced.
func (s *server) dropToken(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.token == token {
		s.token = ""
	}
}

// explain rewords an error for the user.
func (s *server) explain(err error) error {
	about := rpctypes.Error(err)
	switch {
	case errors.Is(about, rpctypes.ErrCompacted):
		return ErrCompacted
	case errors.Is(about, rpctypes.ErrUserEmpty), errors.Is(about, rpctypes.ErrInvalidAuthToken):
		return errors.New("etcd requires a login: name the user with -from-user")
	case errors.Is(about, rpctypes.ErrAuthFailed):
		return fmt.Errorf("cannot log in to etcd as %s: wrong name or password", s.user)
	case errors.Is(about, rpctypes.ErrPermissionDenied):
		return fmt.Errorf("%w to some of this data: log in as a user with the root role, or use a -prefix that you may read", etcddata.ErrDenied)
	case isServerError(err):
		return fmt.Errorf("etcd: %s", strings.TrimPrefix(rpctypes.ErrorDesc(err), "etcdserver: "))
	case status.Code(err) == codes.Unavailable:
		return s.unreachable(rpctypes.ErrorDesc(err))
	}
	return fmt.Errorf("etcd: %w", err)
}

// unreachable explains why no member could be reached. If a member accepted the connection but
// did not understand the protocol, only gRPC's text shows that.
func (s *server) unreachable(text string) error {
	s.dialErrors.mu.Lock()
	defer s.dialErrors.mu.Unlock()
	var why []string
	for addr, err := range s.dialErrors.failed {
		why = append(why, addr+": "+explainDialError(err))
	}
	slices.Sort(why)
	switch {
	case len(why) > 0:
	case s.anonymous:
		why = []string{"it closed the connection: if it requires a client certificate, give one with -from-cert and -from-key"}
	case strings.Contains(text, "server preface"):
		why = []string{"it accepted the connection but does not answer in plain HTTP/2: is this etcd's client port, and should it be https://?"}
	default:
		why = []string{text}
	}
	return fmt.Errorf("etcd cannot be reached: %s", strings.Join(why, ", "))
}

func explainDialError(err error) string {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "its certificate is from an untrusted CA: pass the CA certificate with -from-ca"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, io.EOF):
		return "it does not speak TLS: put http:// before its address"
	}
	return address.PlainError(err).Error()
}
