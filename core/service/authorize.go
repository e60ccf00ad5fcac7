package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
)

func (s *sender) requireUser() (*access.User, error) {
	if s.user == nil {
		return nil, ErrUnauthenticated
	}
	return s.user, nil
}

// passes returns an error unless s is a user whom may accepts.
func (s *sender) passes(may func(*access.User) error) error {
	if s.user == nil {
		return ErrUnauthenticated
	}
	return may(s.user)
}

// meets returns an error if s does not meet the requirement of a call.
func (s *sender) meets(needs access.Requirement) error {
	switch needs {
	case access.NeedsNothing:
		return nil
	case access.NeedsNode:
		if s.peer {
			return nil
		}
		return &Error{api.CodeForbidden, "this endpoint is only for cluster nodes and requires a node certificate"}
	case access.NeedsStream:
		if s.peer {
			return nil
		}
	case access.NeedsUser, access.NeedsMembers, access.NeedsMetrics:
		if s.node {
			return nil
		}
	}
	return s.passes(needs.Check)
}

// check applies may to the caller. While access is not enforced, it allows everything.
func (c *Caller) check(may func(*sender) error) error {
	if !c.s.rules().Enforced() {
		return nil
	}
	from, err := c.sender()
	if err != nil {
		return err
	}
	return may(from)
}

// Allow authorizes the caller with may. While access is not enforced, it allows everything without
// calling may. Before it refuses, it catches up with the cluster in case its rules are outdated.
func (c *Caller) Allow(ctx context.Context, may func(*access.User) error) error {
	return c.s.retryIfOutdated(ctx, func() error { return c.Check(may) })
}

// Check is like [Caller.Allow] but uses this node's current rules without catching up. It is for
// calls that were already admitted.
func (c *Caller) Check(may func(*access.User) error) error {
	return c.check(func(from *sender) error { return from.passes(may) })
}

// Meets is like [Caller.Check] for a requirement, which a node can meet too.
func (c *Caller) Meets(needs access.Requirement) error {
	if err := c.loadRules(c.ctx, needs); err != nil { // a public call was admitted without them
		return err
	}
	return c.meets(needs)
}

func (c *Caller) meets(needs access.Requirement) error {
	return c.check(func(from *sender) error { return from.meets(needs) })
}

// require is [Caller.Meets] for a node whose rules may be outdated. A public call ignores
// credentials, even invalid ones.
func (c *Caller) require(ctx context.Context, needs access.Requirement) error {
	if needs == access.NeedsNothing {
		return nil
	}
	return c.s.retryIfOutdated(ctx, func() error { return c.meets(needs) })
}

// User returns the calling user, or [access.Anonymous] while access is not enforced.
func (c *Caller) User(ctx context.Context) (u *access.User, err error) {
	u = access.Anonymous
	err = c.Allow(ctx, func(is *access.User) error {
		u = is
		return nil
	})
	return u, err
}

// ToRead returns a check that a user may read all keys in a range. After a read barrier, the rules
// are as recent as the data that is read.
func ToRead(keys fsm.Range) func(*access.User) error {
	return func(u *access.User) error {
		if keys == fsm.Single(keys.From) {
			return u.CheckRead([]byte(keys.From))
		}
		return u.CheckReadAll([]byte(keys.From), []byte(keys.To))
	}
}

// ToReadUser returns a check that lets users read their own record, and root all.
func ToReadUser(name string) func(*access.User) error {
	return func(u *access.User) error {
		if u.Name() == name {
			return nil
		}
		return u.CheckRoot()
	}
}

// ToReadRole returns a check that lets users read their own roles, and root all.
func ToReadRole(name string) func(*access.User) error {
	return func(u *access.User) error {
		if slices.Contains(u.Roles(), name) {
			return nil
		}
		return u.CheckRoot()
	}
}

// MaySeeUsers reports whether a diagnostic response may name users. Such responses are for outages,
// so this does not wait for current rules, and refuses without them: after a restart, the rules may
// not say yet that access is enforced. Other nodes may, because they filter for their own clients.
func (c *Caller) MaySeeUsers() bool { return c.maySee(access.NeedsRoot.Check) }

// MaySeePrefix is like [Caller.MaySeeUsers] for the name of a prefix. A user must be able to read all its keys.
func (c *Caller) MaySeePrefix(prefix string) bool { return c.maySee(ToRead(fsm.Prefix(prefix))) }

func (c *Caller) maySee(may func(*access.User) error) bool {
	fresh := c.s.cfg.Node
	err := c.check(func(from *sender) error {
		switch {
		case from.node:
			return nil
		case !fresh.CaughtUp() || fresh.CheckAccessCurrent() != nil:
			return node.ErrTooStale
		}
		return from.passes(may)
	})
	return err == nil && (fresh.CaughtUp() || c.origin.isPeer())
}

// MaySetPassword authorizes a new password for a user. Users may change their own if they know the
// current one, so that a leaked token is not enough to lock them out. The node that the client is
// connected to checks it, so that guesses are rate limited by the client's address.
//
// The result is for [Proposal.As]. The holder of a node's key can do everything, including resetting
// a lost root password.
func (c *Caller) MaySetPassword(ctx context.Context, name, current string) (as *access.User, err error) {
	may := func(from *sender) error {
		if from.node {
			as = access.Anonymous
			return nil
		}
		u, err := from.requireUser()
		if err != nil || from.peer || u.IsRoot() {
			return err
		}
		if u.Name() != name {
			return u.CheckRoot()
		}
		if _, err = c.s.checkPassword(ctx, name, current, c.origin.Addr); errors.Is(err, credentials.ErrInvalid) {
			return &Error{api.CodeForbidden, `the field "current" does not match your current password; nothing was changed`}
		}
		return err
	}
	err = c.s.retryIfOutdated(ctx, func() error { return c.check(may) })
	return as, err
}

// TokenOwner returns the user who will own a token that the caller creates for the named user. An
// empty name means the caller, as [Caller.User] returns it.
func (c *Caller) TokenOwner(ctx context.Context, name string, kind commandpb.Token_Kind) (*access.User, error) {
	u, err := c.User(ctx)
	switch {
	case err != nil:
		return nil, err
	case name == "" || name == u.Name():
		return u, nil
	case !u.IsRoot():
		return nil, &access.DeniedError{User: u.Name(), Other: "create tokens for other users: that requires the role root"}
	}
	owner, found := c.s.rules().User(name)
	if !found {
		return nil, access.ErrNoUser
	}
	if kind == commandpb.Token_KIND_JOIN { // it is valid only while its owner has this right
		return owner, owner.CheckRight(commandpb.Right_RIGHT_MEMBERS)
	}
	return owner, nil
}

// mayCreateToken refuses an API token, whose holder could keep access beyond its revocation with the new
// token. Root is exempt, because it could set a password instead. The state machine does not check this:
// logs have such tokens.
func mayCreateToken(rules *access.Rules, by access.Credential) error {
	creator, found := rules.Token(by.Token)
	if !found && by.Token != 0 {
		return access.ErrRevoked
	}
	if creator.GetKind() != commandpb.Token_KIND_PROGRAM {
		return nil
	}
	if u, known := rules.UserByID(creator.GetUser()); known && u.IsRoot() {
		return nil
	}
	return &Error{api.CodeForbidden, "an API token cannot create tokens, which would stay valid when it is revoked: " +
		"log in with a password, or have a user with the role root create the token"}
}

// MayEnforce refuses to enable access control if that would lock out nodes or users. If plainText is
// true, the API's clients send passwords in plain text anyway. It then also allows a cluster without
// certificates, if it has a [PeerPort] or is a single node, to which no other forwards calls. In the
// latter case no node can join until done is called.
func (s *Service) MayEnforce(plainText bool) (done func(), err error) {
	switch port, secured := s.cfg.PeerPort, s.cfg.Secured(); {
	case port != nil && !secured && (plainText || port.ClientTLS()):
		if err := port.CheckMembers(); err != nil {
			return nil, &Error{api.CodeNotSecured, err.Error() + "; nothing was changed"}
		}
		return func() {}, s.checkEnforceable(true, plainText)
	case secured || !plainText:
		return func() {}, s.checkEnforceable(secured, plainText)
	}
	if !s.joining.TryLock() {
		return nil, fmt.Errorf("%w: a node is joining", node.ErrBusy)
	}
	if err := s.checkEnforceable(s.alone(), plainText); err != nil {
		s.joining.Unlock()
		return nil, err
	}
	return s.joining.Unlock, nil
}

// alone reports whether this node is the only member.
func (s *Service) alone() bool {
	members := s.cfg.Node.Cluster().Members
	return len(members) == 1 && members[0].ID == s.cfg.Node.ID()
}

func (s *Service) checkEnforceable(secured, plainText bool) error {
	if s.cfg.Credentials == nil || !secured {
		return &Error{api.CodeNotSecured, "access control requires mutual TLS between nodes and TLS for clients: run keyval secure, or start each node with -raft-ca and -http-cert; nothing was changed"}
	}
	// Installers for etcd prepare a single member, and then restart it with a CA for clients.
	certificates := s.cfg.CertificateUsers || plainText && s.cfg.PeerPort != nil && s.alone()
	rules := s.rules()
	tokens := rules.Tokens()
	canLogIn := func(u *access.User) bool {
		return u.IsRoot() && (u.Password() != "" || certificates || slices.ContainsFunc(tokens, func(t *commandpb.Token) bool {
			return t.GetUser() == u.ID() && t.GetKind() != commandpb.Token_KIND_JOIN && !access.Expired(t, s.cfg.Now())
		}))
	}
	if slices.ContainsFunc(rules.Users(), canLogIn) {
		return nil
	}
	return &Error{api.CodeNoRoot, "no user would be able to manage users: first add one with the role root and a password (POST /users); nothing was changed"}
}

// MayJoin refuses a second node if the first enforces access without certificates or a [PeerPort], and
// so could not trust the user of a forwarded call. Call done when the join has ended.
func (s *Service) MayJoin() (done func(), err error) {
	s.joining.RLock()
	if s.cfg.Secured() || s.cfg.PeerPort != nil || !s.rules().Enforced() {
		return s.joining.RUnlock, nil
	}
	s.joining.RUnlock()
	return nil, &Error{api.CodeNotSecured, "authentication is enabled, but nodes have no certificates to authenticate forwarded requests: disable it (etcdctl auth disable), create certificates with keyval secure, then join; nothing was changed"}
}

// retryIfOutdated runs an access check. This node may not yet know of a new user, token or right, so
// it catches up and checks again before it refuses. If it cannot catch up, it does not call a new token
// invalid, because the client would not try another node.
func (s *Service) retryIfOutdated(ctx context.Context, check func() error) error {
	version := s.rules().Changes()
	err := check()
	if err == nil || !mayBeOutdated(err) {
		return err
	}
	changed, failed := s.refreshRules(ctx, version)
	if changed {
		err = check()
	}
	if failed && errors.Is(err, errNewToken) {
		return fmt.Errorf("%w to check this token, which is new or belongs to another cluster", node.ErrTooStale)
	}
	return err
}

// mayBeOutdated reports whether err could be caused by outdated rules on this node.
func mayBeOutdated(err error) bool {
	return errors.Is(err, credentials.ErrInvalid) || errors.Is(err, access.ErrUserGone) || errors.Is(err, access.ErrRevoked) ||
		errors.As(err, new(*access.DeniedError))
}

const (
	// rulesSyncTimeout is how long a call waits for rights that may just have been granted.
	rulesSyncTimeout = 2 * time.Second
	// rulesSyncInterval is the minimum time between two syncs. Each costs a round trip between
	// nodes, and unauthenticated clients could otherwise saturate the cluster with them.
	rulesSyncInterval = 5 * time.Millisecond
)

type rulesSync struct {
	mu   sync.Mutex
	next *pendingSync // nil if none is pending
	last time.Time    // when the last sync started
}

type pendingSync struct {
	done chan struct{}
	err  error // set before done is closed
}

// SyncRules brings this node's access rules up to date with the cluster, and reports whether it could.
// Concurrent callers share one read barrier, which starts after the call.
func (s *Service) SyncRules(ctx context.Context) (ok bool) {
	n := &s.rulesSync
	n.mu.Lock()
	p := n.next
	if p == nil {
		p = &pendingSync{done: make(chan struct{})}
		n.next = p
		s.background.after(rulesSyncInterval-time.Since(n.last), func(ctx context.Context) {
			defer close(p.done)
			n.mu.Lock()
			n.next, n.last = nil, time.Now()
			n.mu.Unlock()
			ctx, cancel := context.WithTimeout(ctx, rulesSyncTimeout)
			defer cancel()
			_, p.err = s.link.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable})
		})
	}
	n.mu.Unlock()
	select {
	case <-p.done:
		return p.err == nil
	case <-ctx.Done():
	case <-s.background.ctx.Done():
	}
	return false
}

// refreshRules catches up with the cluster, and reports whether the rules now differ from the given
// version. They may have changed before the call.
func (s *Service) refreshRules(ctx context.Context, version uint64) (changed, failed bool) {
	if s.rules().Changes() != version {
		return true, false
	}
	ctx, cancel := context.WithTimeout(ctx, rulesSyncTimeout)
	defer cancel()
	failed = !s.SyncRules(ctx)
	return s.rules().Changes() != version, failed
}

// AwaitRules returns once this node's rules are recent enough to act on. After a restart or a
// partition they may still have a revoked token, or not yet say that access is enforced. The leader
// checks the credentials of forwarded calls again, but not those of reads. The error is
// [node.ErrNotCaughtUp] or wraps [node.ErrTooStale].
func (c *Caller) AwaitRules(ctx context.Context) error {
	s := c.s
	outdated := s.cfg.Node.CheckAccessCurrent()
	if outdated == nil {
		return nil
	}
	if leader, known := s.cfg.Node.Leader(); known && leader.ID != s.cfg.Node.ID() && !s.rules().Enforced() {
		return nil // this node vouches for no user, so the leader decides
	}
	if _, err := s.link.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		return outdated
	}
	return nil
}
