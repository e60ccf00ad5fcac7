package service

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/failover"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/leaderlink"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/tick"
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
	Node      Node
	ClusterID string
	// Dial connects to the HTTP address of another node. Nil means plain TCP.
	Dial leaderlink.Dial
	// Watches limits the watches of all APIs, by default to 10,000. One client gets most of them, but never all.
	Watches watch.Limits
	// Memory is the limit of the [Budget]. The default is 128 MiB, and it is always enough for the largest body.
	Memory int64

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
	// TraceForward is called before an operation is forwarded to the leader, with which the header is
	// sent. It and end may be nil.
	TraceForward func(ctx context.Context, leader node.Peer) (header http.Header, end func(status int, err error))

	// OnBackup is called when a backup has been sent in full. User is empty while access is not
	// enforced. It may be nil.
	OnBackup func(user string, revision uint64)

	Logger  *slog.Logger
	Audit   *audit.Trail  // nil disables auditing
	Timeout time.Duration // how long a login waits for current rules
	Now     func() time.Time
}

// PeerPort is a port at which only nodes call. It allows access control without certificates that
// tell nodes from clients.
type PeerPort interface {
	leaderlink.PeerPort
	// CheckMembers returns an error if a member would forward calls to another port. It may block
	// for a few seconds.
	CheckMembers() error
	// ClientTLS reports whether clients connect with TLS.
	ClientTLS() bool
}

// Service is the state that the APIs of a node share. It is safe for concurrent use.
type Service struct {
	cfg        Config
	link       *leaderlink.Link
	retrier    failover.Retrier
	writes     *inflight.Tracker
	order      writeOrder
	forwards   forwardStats
	watches    *watch.Hub
	budget     Budget
	lastBackup atomic.Pointer[time.Time]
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
	c.Watches.Watches = cmp.Or(c.Watches.Watches, 10_000)
	s := &Service{cfg: c, budget: newBudget(c.Memory), tokenCache: newTokenCache(), background: newBackground()}
	s.link = leaderlink.New(c.Node, c.ClusterID, c.Dial)
	s.link.UsePeerPort(c.PeerPort)
	s.writes, s.order.node = inflight.Of(c.Node), c.Node
	s.retrier.Node, s.retrier.Electing = c.Node, s.writes.Electing
	s.watches = watch.NewHub(c.Node, c.Watches)
	s.revoker = newRevoker(s)
	if c.Credentials != nil {
		c.Credentials.Used = (&tokenUses{s: s}).add
	}
	return s
}

// Close ends the watches and the background tasks, and drops the connection to the leader.
func (s *Service) Close() {
	s.watches.Close()
	s.background.close()
	s.link.Close()
}

// Link returns the node's connection to the other members.
func (s *Service) Link() *leaderlink.Link { return s.link }

// Watches returns the node's watch hub.
func (s *Service) Watches() *watch.Hub { return s.watches }

// MaxWatches returns the limit on the number of watches.
func (s *Service) MaxWatches() int { return s.cfg.Watches.Watches }

// Audits reports whether there is an audit log.
func (s *Service) Audits() bool { return s.cfg.Audit != nil }

// WatchGroup returns a group whose watches count against the caller's share, on all APIs.
func (c *Caller) WatchGroup() *watch.Group {
	return c.s.watches.NewGroupFor(watch.Owner{Client: c.Client(), Conn: c.Addr()})
}

func (s *Service) rules() *access.Rules { return s.cfg.Node.Access() }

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
		if tick.Sleep(b.ctx, d) {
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
