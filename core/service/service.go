package service

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/await"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/watch"
)

// Node is what a [Service] needs from a [*node.Node], which documents the methods.
type Node interface {
	leaderlink.Node
	watch.Feed

	Access() *access.Rules
	LoadAccess(ctx context.Context) error
	CheckAccessCurrent() error
	Registry() node.Registry
	Limits() fsm.Limits
	Cluster() node.Cluster

	CaughtUp() bool
	Halted() error
	CheckStalled() error
	CheckLeader() error

	ProposeAll(ctx context.Context, commands []*commandpb.Command) ([]fsm.Result, error)
}

// Config is what a [Service] needs. Every field is required unless its comment says otherwise.
type Config struct {
	Node Node
	Link Link

	// Credentials checks passwords and tokens. [New] sets its Used hook. If it is nil, clients
	// cannot log in and access cannot be enforced.
	Credentials *credentials.Checker
	// Secured reports whether nodes authenticate each other and passwords are encrypted in transit.
	Secured func() bool
	// PeerPort is nil unless nodes can be told from clients by the port that they call.
	PeerPort PeerPort
	// CertificateUsers says that users can authenticate with client certificates.
	CertificateUsers bool
	// Refer makes a follower refer clients to the leader where it can, instead of forwarding.
	Refer bool

	// TraceWait is called before a read waits for its barrier. It and its result may be nil.
	TraceWait func(ctx context.Context, o node.ReadOptions) (end func(err error))

	Audit   *audit.Trail  // nil disables auditing
	Timeout time.Duration // how long a login waits for current rules
	Now     func() time.Time
}

// PeerPort is a port at which only nodes call. It allows access control without certificates that
// tell nodes from clients.
type PeerPort interface {
	// CheckMembers returns an error if a member would forward calls to another port. It may block
	// for a few seconds.
	CheckMembers() error
	// ClientTLS reports whether clients connect with TLS.
	ClientTLS() bool
}

// Service is the state that the APIs of a node share. It is safe for concurrent use.
type Service struct {
	cfg        Config
	limiter    ratelimit.Limiter
	tokenCache *tokenCache
	revoker    *revoker
	logins     atomic.Pointer[logins] // see wasEvicted
	rulesSync  rulesSync
	joining    sync.RWMutex // read-locked during a join: see MayEnforce
	calls      atomic.Pointer[Calls]
	background *background
}

// New returns a service. Close it when the node stops.
func New(c Config) *Service {
	s := &Service{cfg: c, tokenCache: newTokenCache(), background: newBackground()}
	s.revoker = newRevoker(s)
	if c.Credentials != nil {
		c.Credentials.Used = (&tokenUses{s: s}).add
	}
	return s
}

// Close stops the background tasks.
func (s *Service) Close() { s.background.close() }

func (s *Service) rules() *access.Rules { return s.cfg.Node.Access() }

var (
	// ErrUnauthenticated means that authentication is required and the caller presented no
	// credentials.
	ErrUnauthenticated = errors.New("authentication required")
	// ErrCertificate means that a client certificate names an unknown user. Retrying with another
	// password or token would not help.
	ErrCertificate = errors.New("there is no such user")
)

// Error is a refusal that no other package has an error for. The call has changed nothing.
type Error struct {
	Reason Reason
	Detail string
}

func (e *Error) Error() string { return e.Detail }

// Reason classifies an [Error].
type Reason int

// The reasons for an [Error].
const (
	BadCredentials       Reason = iota + 1 // they are malformed, or this node cannot check them
	MisplacedCredentials                   // an operation has its own, although its stream has a user
	Forbidden
	Busy
	NotSecured // nodes cannot authenticate each other
	NoRoot     // no user could manage users
	NoAPI      // no API is registered for a forwarded call
)

// background runs tasks outside of calls until the service is closed.
type background struct {
	ctx     context.Context
	cancel  context.CancelFunc
	mu      sync.Mutex
	running sync.WaitGroup
}

func newBackground() *background {
	b := &background{}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// after calls f after d, unless b is closed first.
func (b *background) after(d time.Duration, f func(ctx context.Context)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ctx.Err() != nil {
		return
	}
	b.running.Go(func() {
		if await.Sleep(b.ctx, d) {
			f(b.ctx)
		}
	})
}

func (b *background) close() {
	b.mu.Lock()
	b.cancel()
	b.mu.Unlock()
	b.running.Wait()
}
