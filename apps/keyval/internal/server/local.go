package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/connqueue"
	"github.com/forkbikash/keyval/apps/keyval/internal/base/reply"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/httpapi"
	"github.com/forkbikash/keyval/core/tick"
)

// A Local connects a node to the program that embeds it. Its connections are in memory, and need neither TLS
// nor a password, since that program can read the data directory. It outlasts the node's own restarts.
type Local struct {
	// Started is closed once the node has done all of its start that needs no other node, Served once it
	// serves, and Stopped when [Serve] returns.
	Started, Served, Stopped chan struct{}
	// Shortcut serves the program's reads while it has a stream.
	Shortcut httpapi.Shortcut

	user         string
	conns        chan net.Conn
	current      atomic.Pointer[server]
	start, serve sync.Once
}

// NewLocal returns a Local whose requests are those of the named user.
func NewLocal(user string) *Local {
	return &Local{Started: make(chan struct{}), Served: make(chan struct{}), Stopped: make(chan struct{}), user: user, conns: make(chan net.Conn)}
}

// stoppedError is a [net.ErrClosed], at which the client gives up.
type stoppedError struct{}

func (stoppedError) Error() string { return "the embedded node has stopped" }
func (stoppedError) Unwrap() error { return net.ErrClosed }

// Dial connects to the node's HTTP API.
func (l *Local) Dial(ctx context.Context) (net.Conn, error) {
	own, nodes := net.Pipe()
	select {
	case l.conns <- localConn{nodes}:
		return own, nil
	case <-l.Stopped:
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: stoppedError{}}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Unready returns why GET /readyz fails, or "" if the node is ready. Call it after Started.
func (l *Local) Unready() string {
	s := l.current.Load()
	if why := s.whyForming(); why != "" {
		return why
	}
	return s.failedChecks()
}

// whyForming returns what the node's start is waiting for, or "". It includes the other nodes that form a new
// cluster: until they vote, the loss of one node can be that of the quorum.
func (s *server) whyForming() string {
	select {
	case <-s.served:
	default:
		return s.gate.reason()
	}
	if s.id.Stateful || s.hasAllExpected() {
		return ""
	}
	return notFormed
}

func (l *Local) opened(s *server) {
	if l != nil {
		l.current.Store(s)
	}
}

// started must be called before each step of the start that may wait for other nodes without limit.
func (l *Local) started() {
	if l != nil {
		l.start.Do(func() { close(l.Started) })
	}
}

func (l *Local) served() {
	if l != nil {
		l.serve.Do(func() { close(l.Served) })
	}
}

func (l *Local) stop() {
	if l != nil {
		close(l.Stopped)
	}
}

// serveLocal makes web pass local requests straight to the API, and returns their listener.
func (s *server) serveLocal(web *http.Server) net.Listener {
	type localKey struct{}
	connContext, remote := web.ConnContext, web.Handler
	web.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if _, ok := c.(localConn); ok {
			ctx = context.WithValue(httpapi.WithUser(s.cfg.Local.Shortcut.Context(ctx), s.cfg.Local.user), localKey{}, true)
		}
		return connContext(ctx, c)
	}
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(localKey{}) == nil {
			remote.ServeHTTP(w, r)
		} else {
			s.serveProgram(w, r)
		}
	})
	return connqueue.From(s.cfg.Local.conns, loopback)
}

// serveProgram serves a request of the program that embeds the node.
func (s *server) serveProgram(w http.ResponseWriter, r *http.Request) {
	h := s.api.Load()
	if h == nil || !s.security.KnowsAccess(r.Context()) {
		s.gate.refuse(w, r)
		return
	}
	if why := s.whyForming(); why != "" && !s.id.Stateful && !s.waitedForOthers.Load() {
		reply.Problem(w, reply.NewProblem(http.StatusServiceUnavailable, api.CodeStarting, why))
		return
	}
	if p := s.checkLocalUser(r.Context()); p != nil {
		reply.Problem(w, p)
		return
	}
	h.ServeHTTP(w, r)
}

// checkLocalUser refuses a request until the node can judge the program's user, and then if that does not
// exist. The client retries a request that is refused with 503.
func (s *server) checkLocalUser(ctx context.Context) *api.Problem {
	name := s.cfg.Local.user
	exists := func() bool {
		rules := s.node.Access()
		_, known := rules.User(name)
		return known || !rules.Enforced()
	}
	behind := func() *api.Problem {
		return reply.NewProblem(http.StatusServiceUnavailable, api.CodeStarting, fmt.Sprintf("this node has to catch up with a leader before it can check the user %q", name))
	}
	switch {
	case name != authority.RootUser && s.isCatchingUp(): // its permissions may be in the rest of the log
		return behind()
	case exists(), s.node.LoadAccess(ctx) == nil && exists():
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, userSyncTimeout)
	defer cancel()
	if !s.service.SyncRules(ctx) {
		return behind()
	}
	if exists() {
		return nil
	}
	detail := fmt.Sprintf("the embedded node's client acts as the user %q, who does not exist: create that user with keyval user add, or change Config.User", name)
	return reply.NewProblem(http.StatusUnauthorized, api.CodeUnauthorized, detail)
}

// userSyncTimeout is how long one request waits for a user that may just have been created.
const userSyncTimeout = 2 * time.Second

// isCatchingUp reports whether the node has yet to catch up after its start, and can expect to. Without a
// quorum it cannot, and still has to report its status.
func (s *server) isCatchingUp() bool {
	if s.node.CaughtUp() {
		return false
	}
	select {
	case <-s.served:
		_, led := s.node.Leader()
		return led
	default:
		return true
	}
}

// watchForming notes when a new cluster has all expected nodes. If one stays away, it lets the program's
// requests through without it, like those from the network.
func (s *server) watchForming(ctx context.Context) {
	select {
	case <-s.served:
	case <-ctx.Done():
		return
	}
	for end := time.Now().Add(s.catchUpTimeout()); s.whyForming() != "" && tick.Wait(ctx, 20*time.Millisecond); {
		s.waitedForOthers.Store(time.Now().After(end))
	}
}

var loopback = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

type localConn struct{ net.Conn }

func (localConn) LocalAddr() net.Addr  { return loopback }
func (localConn) RemoteAddr() net.Addr { return loopback }
