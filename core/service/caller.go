package service

import (
	"context"
	"sync/atomic"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/fsm"
)

// Origin is what an API knows about the client of a call. The zero value is an anonymous client.
type Origin struct {
	Addr      string // of the client, or of the node that forwarded the call
	Encrypted bool
	Forwarded bool // the call claims to be forwarded by another node
	Proof     Proof
}

// Proof is the evidence of a client's identity. It is consulted only when a decision needs it, and
// must not block.
type Proof interface {
	// Node returns the cluster node that the client's certificate names, while that is accepted, or
	// that has called at the [PeerPort].
	Node() (id string, ok bool)
	// CertificateUser returns the user that the client's certificate names, or "".
	CertificateUser() string
	// Credentials returns what the call itself presents.
	Credentials() Credentials
}

// Credentials are the claims and secrets of a call, before they are checked.
type Credentials struct {
	Forwarded     bool   // only a node may claim this
	OnBehalfOf    string // likewise: the id of a user; "0" for a node; empty if anonymous
	Checked       string // with OnBehalfOf: identifies the credential that the node has checked; may be empty
	Authorization string // "Bearer TOKEN" or "Basic BASE64"
	Token         string // used if there is no Authorization
}

// Caller is the client of a call. It is safe for concurrent use once the call is admitted, and must
// not be copied after its first use.
type Caller struct {
	s      *Service
	origin Origin
	needs  access.Requirement // of the call, once Enter has admitted it

	// A long-lived call has own, and a request has the other fields.
	own    *streamAuth
	ctx    context.Context
	stream *streamAuth            // carries the request; may be nil
	last   atomic.Pointer[sender] // caches the result of sender

	as func() (*sender, error) // overrides the credentials: see LogIn and Detached

	admitAnswer func(*commandpb.Command, *fsm.Result) error // see ServeCall
}

// NewRequest returns the caller of a request whose context is ctx. If the request is an operation on
// a stream, then stream is a result of [Caller.Stream], and otherwise nil. It returns a value, so that
// a request need not allocate.
func (s *Service) NewRequest(ctx context.Context, o Origin, stream *Caller) Caller {
	if stream != nil {
		return Caller{s: s, origin: o, ctx: ctx, stream: stream.own}
	}
	return Caller{s: s, origin: o, ctx: ctx}
}

// NewCaller returns the caller of a call of any duration. Its secret is verified once, and its login
// stays valid if it only expires or is evicted by newer ones.
func (s *Service) NewCaller(o Origin) *Caller {
	c := s.newLongLived(o)
	c.own.outlastsLogin = true
	return c
}

// Stream returns the caller for an admitted request that stays open, such as a watch or a stream of
// operations. It shares no memory with c except for p, which replaces the proof of c.
func (c *Caller) Stream(p Proof) *Caller {
	o := c.origin
	o.Proof = p
	open := c.s.newLongLived(o)
	open.needs = c.needs
	open.own.verified.Store(c.last.Load())
	return open
}

func (s *Service) newLongLived(o Origin) *Caller {
	own := &streamAuth{s: s, info: o.authInfo()}
	if own.info.peer {
		own.peer = o.Proof
	}
	o.Proof = own.peer // any other would keep its request in memory for nothing
	return &Caller{s: s, origin: o, own: own}
}

// Forwarded reports whether the call claims to be forwarded by another node. Such a call is never
// forwarded again: two nodes that each consider the other the leader would loop forever.
func (c *Caller) Forwarded() bool { return c.origin.Forwarded }

// Relayed is like [Caller.Forwarded], but while access is enforced it believes only nodes.
func (c *Caller) Relayed() bool {
	return c.origin.Forwarded && (!c.s.rules().Enforced() || c.origin.isPeer())
}

// Encrypted reports whether the call came on an encrypted connection or, if it came through the
// [PeerPort], whether those of clients are.
func (c *Caller) Encrypted() bool { return c.origin.Encrypted }

// Addr returns the address of the client, or of the node that forwarded the call.
func (c *Caller) Addr() string { return c.origin.Addr }

// sender returns the caller's identity under the current rules.
func (c *Caller) sender() (s *sender, err error) {
	switch {
	case c.as != nil:
		return c.as()
	case c.own != nil:
		return c.own.sender()
	}
	if last := c.last.Load(); last != nil && last.rules == c.s.rules() {
		return last, nil
	}
	if c.stream != nil {
		s, err = c.stream.senderOf(c.ctx, &c.origin)
	} else {
		s, err = c.s.identify(c.ctx, c.origin.authInfo())
	}
	if err != nil {
		return nil, err
	}
	c.last.Store(s)
	return s, nil
}

// withSender returns a caller like c whose identity comes from as.
func (c *Caller) withSender(as func() (*sender, error)) *Caller {
	return &Caller{s: c.s, origin: c.origin, own: c.own, as: as}
}

// Detached returns a caller for the same user that stays valid even if the token or password does
// not. It is for cleaning up after a call has ended. The user's permissions still apply.
func (c *Caller) Detached() *Caller {
	if c.own == nil || c.own.verified.Load() == nil {
		return c
	}
	was := c.own.verified.Load()
	return c.withSender(func() (*sender, error) {
		rules := c.s.rules()
		u, found := rules.UserByID(was.user.ID())
		if !found {
			return nil, access.ErrUserGone
		}
		return &sender{rules: rules, user: u, credential: u.NameCredential()}, nil
	})
}
