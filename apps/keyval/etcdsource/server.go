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

	"github.com/forkbikash/keyval/apps/keyval/address"
)

// Config says how to reach an etcd.
type Config struct {
	// Addresses are those of some or all members, as HOST:PORT. One is asked, and the next when
	// it fails.
	Addresses []string
	// TLS is nil where etcd serves plain HTTP.
	TLS *tls.Config
	// User and Password are empty where one need not log in, or does so with a certificate.
	User, Password string
	// Patience is for how long a member that has answered may be away.
	Patience time.Duration
}

// server is an etcd that serves.
type server struct {
	conn     *grpc.ClientConn
	kv       pb.KVClient
	lease    pb.LeaseClient
	auth     pb.AuthClient
	patience time.Duration

	anonymous bool // it is reached with TLS, and without a certificate

	answered atomic.Bool // once
	seen     seen

	user, password string

	mu    sync.Mutex
	open  bool   // nobody need log in
	token string // of the login
}

// dialTimeout is for one member, before the next is tried.
const dialTimeout = 5 * time.Second

// Dial returns the etcd that serves at some addresses. It is asked only when it is used.
func Dial(c Config) (Source, error) {
	s := &server{patience: c.Patience, user: c.User, password: c.Password}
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
		grpc.WithTransportCredentials(&observed{secure, &s.seen}),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
			s.seen.note(addr, err)
			return conn, err
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second},
			MinConnectTimeout: dialTimeout,
		}),
		// A member that stands still is noticed.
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

// seen is why members could not be reached: gRPC tells it as a text alone.
type seen struct {
	mu     sync.Mutex
	failed map[string]error // by address
}

func (s *seen) note(addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failed == nil {
		s.failed = map[string]error{}
	}
	if delete(s.failed, addr); err != nil {
		s.failed[addr] = err
	}
}

// observed are credentials whose errors are seen.
type observed struct {
	credentials.TransportCredentials
	seen *seen
}

// ClientHandshake implements [credentials.TransportCredentials].
func (o *observed) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := o.TransportCredentials.ClientHandshake(ctx, authority, conn)
	if err != nil {
		o.seen.note(conn.RemoteAddr().String(), err)
	}
	return secured, info, err
}

// Clone implements [credentials.TransportCredentials].
func (o *observed) Clone() credentials.TransportCredentials {
	return &observed{o.TransportCredentials.Clone(), o.seen}
}

// try asks etcd, and once more where that can help: while members elect a leader or restart, and
// when the login has ended.
func (s *server) try(ctx context.Context, ask func(context.Context) error) error {
	var end time.Time // of its patience, once something has failed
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
			s.forget(token)
		case status.Code(err) != codes.Unavailable, !s.answered.Load() && !ofServer(err):
			return s.explain(err)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// ofServer says whether an error is etcd's own.
func ofServer(err error) bool { return strings.HasPrefix(rpctypes.ErrorDesc(err), "etcdserver: ") }

// loginRequired says whether the user had to log in.
func (s *server) loginRequired() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.token != ""
}

// loggedIn returns what to ask with. Where there is a user, it logs in first.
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

// forget gives up a token, unless another was made since.
func (s *server) forget(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.token == token {
		s.token = ""
	}
}

// explain words an error for whoever wants to read etcd.
func (s *server) explain(err error) error {
	about := rpctypes.Error(err)
	switch {
	case errors.Is(about, rpctypes.ErrCompacted):
		return ErrCompacted
	case errors.Is(about, rpctypes.ErrUserEmpty), errors.Is(about, rpctypes.ErrInvalidAuthToken):
		return errors.New("etcd demands a login: say who you are there with -from-user")
	case errors.Is(about, rpctypes.ErrAuthFailed):
		return fmt.Errorf("etcd does not let %s log in: the name or the password is wrong", s.user)
	case errors.Is(about, rpctypes.ErrPermissionDenied):
		return fmt.Errorf("%w to all of this: ask as a user with the role root, or for a -prefix that you may read", ErrDenied)
	case ofServer(err):
		return fmt.Errorf("etcd: %s", strings.TrimPrefix(rpctypes.ErrorDesc(err), "etcdserver: "))
	case status.Code(err) == codes.Unavailable:
		return s.unreachable(rpctypes.ErrorDesc(err))
	}
	return fmt.Errorf("etcd: %w", err)
}

// unreachable says why no member could be asked. A member may have taken the connection and
// then not have understood, which gRPC alone tells.
func (s *server) unreachable(text string) error {
	s.seen.mu.Lock()
	defer s.seen.mu.Unlock()
	var why []string
	for addr, err := range s.seen.failed {
		why = append(why, addr+": "+whyNot(err))
	}
	slices.Sort(why)
	switch {
	case len(why) > 0:
	case s.anonymous:
		why = []string{"it ended the connection: if it demands a certificate, show one with -from-cert and -from-key"}
	case strings.Contains(text, "server preface"):
		why = []string{"it took the connection and does not answer in plain HTTP/2: is this etcd's client port, and should it be https://?"}
	default:
		why = []string{text}
	}
	return fmt.Errorf("etcd cannot be reached: %s", strings.Join(why, ", "))
}

func whyNot(err error) string {
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "its certificate is from an authority that is not trusted here: name the file with the right one with -from-ca"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, io.EOF):
		return "it does not speak TLS: write http:// before its address"
	}
	return address.PlainError(err).Error()
}
