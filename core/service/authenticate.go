package service

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// sender is the authenticated origin of a call under one version of the rules. It is immutable.
type sender struct {
	rules *access.Rules
	peer  bool             // a node sent it, for itself or for a client
	user  *access.User     // nil for an anonymous client, and for a node acting for itself
	node  bool             // a node is acting for itself
	token *commandpb.Token // nil if the user did not authenticate with a token

	credential access.Credential // zero if it is unknown, as when an earlier release forwards a call
}

// authInfo holds the credentials that count for a call, before they are checked.
type authInfo struct {
	Credentials
	peer        bool   // a certificate or the peer port proves that a cluster node sent it
	certificate string // the name in the client certificate
	from        string // the client's address
}

func (e *authInfo) hasSecret() bool { return e.Authorization != "" || e.Token != "" }

// authInfo prefers a node certificate to a secret, and that to a client certificate.
func (o *Origin) authInfo() authInfo {
	if o.Proof == nil {
		return authInfo{from: o.Addr}
	}
	e := authInfo{Credentials: o.Proof.Credentials(), peer: o.isPeer(), from: o.Addr}
	if e.peer {
		e.Authorization, e.Token = "", ""
	} else if !e.hasSecret() {
		e.certificate = o.Proof.CertificateUser()
	}
	return e
}

// isPeer reports whether the client is a node of the cluster.
func (o *Origin) isPeer() (is bool) {
	if o.Proof != nil {
		_, is = o.Proof.Node()
	}
	return is
}

var (
	errNoCredentials = &Error{api.CodeUnauthorized, "this node cannot check passwords and tokens"}
	errNotPeer       = &Error{api.CodeForbidden, "the headers Keyval-Forwarded-By and Keyval-User are reserved for cluster nodes, and this request has no node certificate: omit them, or make sure that the node presents its certificate"}
)

// identify authenticates the credentials in e. Having none is not an error, since some calls are
// public.
func (s *Service) identify(ctx context.Context, e authInfo) (*sender, error) {
	switch {
	case e.peer:
		return s.peerSender(&e)
	case e.Forwarded || e.OnBehalfOf != "":
		return nil, errNotPeer
	case e.hasSecret():
		return s.authenticate(ctx, &e)
	}
	from := &sender{rules: s.rules()}
	if e.certificate != "" {
		var known bool
		if from.user, known = from.rules.User(e.certificate); !known {
			return nil, fmt.Errorf("%w: the certificate names %.64q, and %w", credentials.ErrInvalid, e.certificate, ErrCertificate)
		}
		from.credential = from.user.NameCredential()
	}
	return from, nil
}

// peerSender returns the sender of a call from a cluster node. It trusts that the node has checked the
// user's credential, but not that the node knows of its revocation.
func (s *Service) peerSender(e *authInfo) (*sender, error) {
	from := &sender{rules: s.rules(), peer: true}
	switch {
	case e.OnBehalfOf == "0", e.OnBehalfOf == "" && !e.Forwarded:
		from.node = true
	case e.OnBehalfOf != "": // otherwise the client is anonymous: the forwarding node did not enforce access yet
		id, err := strconv.ParseUint(e.OnBehalfOf, 10, 64)
		u, known := from.rules.UserByID(id)
		if err != nil || !known {
			return nil, access.ErrUserGone
		}
		credential, ok := parseCredential([]byte(e.Checked))
		if !ok || from.rules.CheckCredential(u, credential) != nil {
			return nil, access.ErrRevoked
		}
		from.user, from.credential = u, credential
	}
	return from, nil
}

// authenticate returns the sender for the token or password in e.
func (s *Service) authenticate(ctx context.Context, e *authInfo) (from *sender, err error) {
	sum, rules := s.tokenCache.sum(e), s.rules()
	if from = s.tokenCache.find(sum, rules); from != nil {
		return from, nil
	}
	from = &sender{rules: rules}
	if e.Authorization != "" {
		err = s.checkAuthorization(ctx, from, e)
	} else {
		err = s.checkToken(from, e.Token)
	}
	if err != nil {
		return nil, err
	}
	if from.token != nil { // a cached password would let guesses bypass the rate limit
		s.tokenCache.add(sum, from)
	}
	return from, nil
}

func (s *Service) checkAuthorization(ctx context.Context, from *sender, e *authInfo) (err error) {
	scheme, presented, _ := strings.Cut(e.Authorization, " ")
	presented = strings.TrimSpace(presented)
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return s.checkToken(from, presented)
	case strings.EqualFold(scheme, "Basic"):
		name, password, ok := parseBasic(presented)
		if !ok {
			return &Error{api.CodeUnauthorized, "malformed Basic credentials: expected name:password in base64"}
		}
		if from.user, err = s.checkPassword(ctx, name, password, e.from); err == nil {
			from.credential = from.user.PasswordCredential()
		}
		return err
	}
	return &Error{api.CodeUnauthorized, "the Authorization scheme must be Bearer or Basic"}
}

func parseBasic(presented string) (name, password string, ok bool) {
	decoded, err := base64.StdEncoding.DecodeString(presented)
	name, password, ok = strings.Cut(string(decoded), ":")
	return name, password, ok && err == nil
}

func (s *Service) checkToken(from *sender, text string) (err error) {
	if s.cfg.Credentials == nil {
		return errNoCredentials
	}
	from.user, from.token, err = s.cfg.Credentials.Token(text)
	from.credential = access.TokenCredential(from.token)
	if errors.Is(err, credentials.ErrInvalid) && s.isNewToken(text) {
		return errNewToken
	}
	return err
}

// Checker returns [Config.Credentials], which is not nil once a caller has logged in.
func (s *Service) Checker() *credentials.Checker { return s.cfg.Credentials }

// errNewToken is like [credentials.ErrInvalid], for a token that may be valid if this node is behind.
var errNewToken = fmt.Errorf("%w", credentials.ErrInvalid)

// isNewToken reports whether the token's id is higher than any that this node knows to be assigned.
func (s *Service) isNewToken(text string) bool {
	id, _, parsed := credentials.ParseToken(text)
	return parsed && id > s.cfg.Node.Registry().LastID()
}

// checkPassword authenticates a name and a password that came from the address from.
func (s *Service) checkPassword(ctx context.Context, name, password, from string) (*access.User, error) {
	if s.cfg.Credentials == nil {
		return nil, errNoCredentials
	}
	at, _ := netip.ParseAddrPort(from) // clients without an address share one rate limit
	u, err := s.cfg.Credentials.Password(ctx, name, password, at.Addr())
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil, &Error{api.CodeBusy, "too many passwords are waiting to be checked; nothing was changed: try again soon, or log in once and send the token"}
	}
	return u, err
}

// logIn is checkPassword for a node whose rules may be outdated.
func (c *Caller) logIn(ctx context.Context, name, password string) (u *access.User, err error) {
	waitCtx, cancel := context.WithTimeout(ctx, c.s.cfg.Timeout)
	defer cancel()
	if err := c.AwaitRules(waitCtx); err != nil {
		return nil, err
	}
	err = c.s.retryIfOutdated(ctx, func() error {
		u, err = c.s.checkPassword(ctx, name, password, c.origin.Addr)
		return err
	})
	return u, err
}

// LogIn checks a name and a password, and returns the caller as that user, until the user is deleted
// or the password changes. The forwarding node has already checked them if it names that user without a token.
func (c *Caller) LogIn(ctx context.Context, name, password string) (*Caller, error) {
	if c.origin.Forwarded {
		if from, err := c.sender(); err != nil || from.user != nil && from.user.Name() == name && from.credential.Token == 0 {
			return c, err
		}
	}
	u, err := c.logIn(ctx, name, password)
	if err != nil {
		return nil, err
	}
	return c.withSender(c.s.byPassword(u)), nil
}

// byPassword returns the identity of a client that has presented the password of u.
func (s *Service) byPassword(u *access.User) func() (*sender, error) {
	return func() (*sender, error) {
		rules := s.rules()
		switch now, found := rules.UserByID(u.ID()); {
		case !found:
			return nil, access.ErrUserGone
		case now.Password() != u.Password():
			return nil, access.ErrRevoked
		default:
			return &sender{rules: rules, user: now, credential: now.PasswordCredential()}, nil
		}
	}
}

// UsePassword authenticates a request by a name and a password in its body, even while access is not
// enforced. The node that the client is connected to checks them, so that guesses are rate limited by
// the client's address, and names the user when it forwards the request.
func (c *Caller) UsePassword(ctx context.Context, name, password string) (*access.User, error) {
	if e := c.origin.authInfo(); e.peer && e.OnBehalfOf != "" {
		from, err := c.s.peerSender(&e)
		if err != nil {
			return nil, err
		}
		return from.requireUser()
	}
	u, err := c.logIn(ctx, name, password)
	if err == nil {
		c.as = c.s.byPassword(u)
		c.last.Store(&sender{rules: c.s.rules(), user: u}) // for Name
	}
	return u, err
}

// UseToken is like [Caller.UsePassword] for a token.
func (c *Caller) UseToken(ctx context.Context, text string) (*commandpb.Token, error) {
	from := &sender{}
	err := c.s.retryIfOutdated(ctx, func() error {
		from.rules = c.s.rules()
		return c.s.checkToken(from, text)
	})
	if err != nil {
		return nil, err
	}
	c.last.Store(from)
	return from.token, nil
}

// Token returns the token that the caller has authenticated with, or nil.
func (c *Caller) Token() (*commandpb.Token, error) {
	from, err := c.sender()
	if err != nil {
		return nil, err
	}
	return from.token, nil
}

const (
	// tokenCacheTTL bounds how long an expired token or login goes unnoticed.
	tokenCacheTTL   = time.Second
	maxCachedTokens = 10_000
)

// tokenCache caches the senders of tokens under the current rules. Checking a token takes
// microseconds, and most requests present one that was just checked.
type tokenCache struct {
	key [sha256.Size]byte // random, so that the cache reveals no token

	mu      sync.RWMutex
	senders map[[sha256.Size]byte]*sender // nil while the cache is empty
}

func newTokenCache() *tokenCache {
	k := &tokenCache{}
	_, _ = rand.Read(k.key[:]) // it never fails
	return k
}

// sum returns the cache key for the secret in e.
func (c *tokenCache) sum(e *authInfo) [sha256.Size]byte {
	var space [256]byte
	b := append(space[:0], c.key[:]...)
	b = append(append(b, e.Authorization...), 0)
	return sha256.Sum256(append(b, e.Token...))
}

func (c *tokenCache) find(sum [sha256.Size]byte, now *access.Rules) *sender {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if s := c.senders[sum]; s != nil && s.rules == now {
		return s
	}
	return nil
}

func (c *tokenCache) add(sum [sha256.Size]byte, s *sender) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.senders == nil {
		c.senders = map[[sha256.Size]byte]*sender{}
		time.AfterFunc(tokenCacheTTL, c.clear)
	}
	if len(c.senders) < maxCachedTokens {
		c.senders[sum] = s
	}
}

func (c *tokenCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.senders = nil
}
