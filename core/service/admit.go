package service

import (
	"context"
	"net/netip"
	"strings"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// Policy says who may make a request, and how it counts against the rate limits. The zero value
// denies all clients.
type Policy struct {
	needs     access.Requirement
	kind      ratelimit.Kind
	unlimited bool // it is a liveness or readiness probe, or only carries watches, which count themselves
	fromNodes bool // nodes make it, so it is limited only if they can be told from clients
}

// PolicyOf returns the policy of a call, named as for [access.RequirementOf].
func PolicyOf(call string) Policy {
	p := Policy{needs: access.RequirementOf(call), unlimited: call == "GET /healthz" || call == "GET /readyz" || call == "POST /watch"}
	p.fromNodes = p.needs == access.NeedsNode || p.needs == access.NeedsMembers || call == "GET /status"
	if call == "GET /watch" {
		p.kind = ratelimit.Watch
	}
	return p
}

// Enter admits a request: it authenticates and authorizes the caller, counts the request, and takes a
// concurrency slot. Only the node that the client is connected to counts it, and nodes themselves are
// never limited. The operations of a stream are counted as they are read, by [Caller.Begin].
func (c *Caller) Enter(p Policy) (ratelimit.Place, error) {
	if err := c.loadRules(c.ctx, p.needs); err != nil {
		return ratelimit.Place{}, err
	}
	if err := c.require(c.ctx, p.needs); err != nil {
		return ratelimit.Place{}, err
	}
	c.needs = p.needs
	limits := c.s.clientLimits()
	if limits == (ratelimit.Limits{}) || c.stream != nil || p.unlimited || c.origin.isPeer() ||
		(c.origin.Forwarded || p.fromNodes) && !c.s.rules().Enforced() {
		return ratelimit.Place{}, nil
	}
	place, err := c.s.limiter.Begin(c.client(c.last.Load()), p.kind, limits)
	if p.needs == access.NeedsStream { // its operations take their own slots, and it may stay open indefinitely
		place.End()
		place = ratelimit.Place{}
	}
	return place, err
}

// Recheck applies the policy of [Caller.Enter] again, after the request has waited: for its body, or
// for this node to catch up.
func (c *Caller) Recheck() error {
	if last := c.last.Load(); last != nil && last.peer && c.stream == nil {
		c.last.Store(nil) // the rules do not tell whether its certificate is still accepted
	}
	return c.require(c.ctx, c.needs)
}

// Admit authenticates a user and authorizes a call by [access.RequirementOf], after [Caller.Begin] has
// counted it. It first waits like [Caller.AwaitRules], unless the call is public or
// [access.IsDiagnostic].
func (c *Caller) Admit(ctx context.Context, call string) error {
	needs := access.RequirementOf(call)
	if needs == access.NeedsNothing {
		return nil
	}
	if !access.IsDiagnostic(call) {
		if err := c.AwaitRules(ctx); err != nil {
			return err
		}
	} else if err := c.loadRules(ctx, needs); err != nil {
		return err
	}
	return c.Allow(ctx, needs.Check)
}

// loadRules gives a node that has restarted the access rules that are only in its log.
// See [node.Node.LoadAccess].
func (c *Caller) loadRules(ctx context.Context, needs access.Requirement) error {
	if needs == access.NeedsNothing || c.s.cfg.Node.CaughtUp() || c.origin.isPeer() {
		return nil
	}
	if c.s.cfg.Node.LoadAccess(ctx) != nil {
		return node.ErrNotCaughtUp
	}
	return nil
}

// Begin counts a call, a watch or an operation of a stream against the caller's limits, unless it was
// forwarded or is on a node's stream. The error is a *[ratelimit.ExceededError].
func (c *Caller) Begin(kind ratelimit.Kind) (ratelimit.Place, error) {
	limits := c.s.clientLimits()
	if limits == (ratelimit.Limits{}) || c.origin.Forwarded || c.needs == access.NeedsStream && c.own.info.peer {
		return ratelimit.Place{}, nil
	}
	return c.s.limiter.Begin(c.Client(), kind, limits)
}

// Client returns who the caller counts as in limits: its user, or else its address.
func (c *Caller) Client() ratelimit.Client {
	var from *sender
	if c.s.rules().Enforced() {
		from, _ = c.sender() // an unauthenticated client is counted by address
	}
	return c.client(from)
}

func (s *Service) clientLimits() ratelimit.Limits {
	l := s.cfg.Node.Limits()
	return ratelimit.Limits{PerSecond: l.RequestsPerSecond, AtOnce: l.RequestsAtOnce}
}

// client returns the rate limit key: the user, or the address if there is none.
func (c *Caller) client(from *sender) ratelimit.Client {
	if from != nil && from.user != nil {
		return ratelimit.Client{User: from.user.ID()}
	}
	at, _ := netip.ParseAddrPort(c.origin.Addr) // calls without an address count as one client
	return ratelimit.At(at.Addr())
}

// RateLimited returns the number of calls that the rate limits have refused.
func (s *Service) RateLimited() uint64 { return s.limiter.Refused() }

// Audit logs the outcome of the call, if this is the node that the client is connected to. It adds the
// client's address, and its node or, unless e has one, its user.
func (c *Caller) Audit(e audit.Event) {
	if c.s.cfg.Audit == nil || c.Relayed() {
		return
	}
	e.From = c.origin.Addr
	if c.origin.isPeer() {
		e.Node, _ = c.origin.Proof.Node()
	} else if e.User == "" {
		e.User = c.Name("")
	}
	c.s.cfg.Audit.Write(e)
}

// Name returns the name of the caller for a log. If authentication has failed, that is the owner of the
// token, or else the name in a login's body (claimed) or in Basic credentials. It omits unknown names,
// because people type their password there by mistake.
func (c *Caller) Name(claimed string) string {
	rules, from := c.s.rules(), c.last.Load()
	var presented string
	switch {
	case c.own != nil:
		if presented = c.own.info.Authorization; rules.Enforced() {
			from, _ = c.sender()
		}
	case from == nil && c.stream != nil:
		from = c.stream.last.Load()
	}
	if from != nil && from.user != nil {
		return from.user.Name()
	}
	if c.origin.Proof != nil {
		presented = c.origin.Proof.Credentials().Authorization
	}
	if id, _, ok := credentials.ParseToken(strings.TrimPrefix(presented, "Bearer ")); ok {
		t, _ := rules.Token(id)
		if u, known := rules.UserByID(t.GetUser()); known {
			return u.Name()
		}
		return ""
	}
	if scheme, basic, _ := strings.Cut(presented, " "); claimed == "" && strings.EqualFold(scheme, "Basic") {
		if name, _, ok := parseBasic(basic); ok {
			claimed = name
		}
	}
	if _, known := rules.User(claimed); !known {
		return ""
	}
	return claimed
}
