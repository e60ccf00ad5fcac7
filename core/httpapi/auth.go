package httpapi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

// sender is the authenticated origin of a request under one version of the rules. It is immutable.
type sender struct {
	rules *access.Rules
	peer  bool             // a node sent it, for itself or for a client
	user  *access.User     // nil for an anonymous client, and for a node acting for itself
	node  bool             // a node is acting for itself
	token *commandpb.Token // nil if the user did not authenticate with a token
}

// requireUser returns the user, or a 401 failure if there is none.
func (s *sender) requireUser() (*access.User, error) {
	if s.user == nil {
		return nil, unauthorized("authentication required")
	}
	return s.user, nil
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
		return forbidden("this endpoint is only for cluster nodes and requires a node certificate")
	case access.NeedsStream:
		if s.peer {
			return nil
		}
	case access.NeedsUser, access.NeedsMembers, access.NeedsMetrics:
		if s.node {
			return nil
		}
	}
	u, err := s.requireUser()
	if err != nil {
		return err
	}
	return needs.Check(u)
}

// meeting returns a check that a sender meets a requirement.
func meeting(needs access.Requirement) func(*sender) error {
	return func(s *sender) error { return s.meets(needs) }
}

// senderOf returns the sender of r under the current rules.
func (h *Handler) senderOf(w *response, r *http.Request) (s *sender, err error) {
	if w.sender != nil && w.sender.rules == h.rules() {
		return w.sender, nil
	}
	if result, is := w.ResponseWriter.(*recorder); is && result.from != nil {
		s, err = result.from.senderOf(r)
	} else {
		s, err = h.identify(r.Context(), h.authInfoOf(r))
	}
	if err != nil {
		return nil, err
	}
	w.sender = s
	return s, nil
}

// userOf returns the user who sent r, or [access.Anonymous] while access is not enforced.
func (h *Handler) userOf(w *response, r *http.Request) (*access.User, error) {
	if !h.rules().Enforced() {
		return access.Anonymous, nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return nil, err
	}
	return s.requireUser()
}

// require authorizes the sender of r by a requirement. A public call ignores credentials, even
// invalid ones.
func (h *Handler) require(w *response, r *http.Request, needs access.Requirement) error {
	if needs == access.NeedsNothing {
		return nil
	}
	return h.authorize(w, r, meeting(needs))
}

// authorize checks the sender of r with may. While access is not enforced, it allows everything.
func (h *Handler) authorize(w *response, r *http.Request, may func(*sender) error) error {
	return h.retryIfOutdated(r.Context(), func() error { return h.checkAccess(w, r, may) })
}

// retryIfOutdated runs an access check. This node may not yet know of a new user, token or right, so
// it catches up and checks again before it refuses.
func (h *Handler) retryIfOutdated(ctx context.Context, check func() error) error {
	version := h.rules().Changes()
	err := check()
	if err != nil && mayBeOutdated(err) && h.refreshRules(ctx, version) {
		return check()
	}
	return err
}

// mayBeOutdated reports whether err could be caused by outdated rules on this node.
func mayBeOutdated(err error) bool {
	return errors.Is(err, credentials.ErrWrong) || errors.Is(err, access.ErrUserGone) || errors.As(err, new(*access.DeniedError))
}

func (h *Handler) checkAccess(w *response, r *http.Request, may func(*sender) error) error {
	if !h.rules().Enforced() {
		return nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return err
	}
	return may(s)
}

// recheck applies the requirement of the route again, after the request has waited: for its body, or
// for this node to catch up.
func (h *Handler) recheck(w *response, r *http.Request) error {
	if w.needs == access.NeedsNothing {
		return nil
	}
	if w.sender != nil && w.sender.peer && !w.isStreamResult() {
		w.sender = nil // the rules do not tell whether its certificate is still accepted
	}
	return h.require(w, r, w.needs)
}

// mayRead returns an error if the sender may not read key. After a read barrier, the rules are as
// recent as the data that is read.
func (h *Handler) mayRead(w *response, r *http.Request, key string) error {
	return h.authorize(w, r, func(s *sender) error {
		u, err := s.requireUser()
		if err != nil {
			return err
		}
		return u.CheckRead([]byte(key))
	})
}

// mayReadAll is mayRead for the range [from, to).
func (h *Handler) mayReadAll(w *response, r *http.Request, from, to string) error {
	return h.authorize(w, r, func(s *sender) error { return s.checkReadAll(from, to) })
}

func (s *sender) checkReadAll(from, to string) error {
	u, err := s.requireUser()
	if err != nil {
		return err
	}
	if to == from+"\x00" {
		return u.CheckRead([]byte(from))
	}
	return u.CheckReadAll([]byte(from), []byte(to))
}

// authInfo holds the credentials that a request presents, before they are checked.
type authInfo struct {
	peer          bool   // a certificate proves that a cluster node sent it
	forwarded     bool   // it claims to be forwarded by a node
	onBehalfOf    string // the id of the user it is forwarded for; "0" for a node; empty if anonymous
	authorization string
	cookie        string // the token in a login cookie, decrypted
	certificate   string // the name in the client certificate
	from          string // the client's address
}

func (h *Handler) authInfoOf(r *http.Request) authInfo {
	e := authInfo{forwarded: forwarded(r), onBehalfOf: r.Header.Get(api.HeaderUser), from: r.RemoteAddr}
	if e.peer = h.isPeer(r); e.peer {
		return e
	}
	if e.authorization = r.Header.Get("Authorization"); e.authorization != "" {
		return e
	}
	if _, e.cookie = loginCookie(r); e.cookie != "" {
		return e
	}
	if h.opts.CertificateUser != nil {
		e.certificate, _ = h.opts.CertificateUser(r)
	}
	return e
}

// isPeer reports whether a node of the cluster sent r.
func (h *Handler) isPeer(r *http.Request) bool {
	if h.opts.PeerNode == nil {
		return false
	}
	_, is := h.opts.PeerNode(r)
	return is
}

// ErrCertificate means that a client certificate names an unknown user. Retrying with another
// password or token would not help.
var ErrCertificate = errors.New("there is no such user")

// identify authenticates the credentials in e. Having none is not an error, since some calls are
// public.
func (h *Handler) identify(ctx context.Context, e authInfo) (*sender, error) {
	switch {
	case e.peer:
		return h.peerSender(&e)
	case e.forwarded || e.onBehalfOf != "":
		return nil, forbidden("the headers %s and %s are reserved for cluster nodes, and this request has no node certificate: omit them, or make sure that the node presents its certificate",
			api.HeaderForwardedBy, api.HeaderUser)
	case e.authorization != "", e.cookie != "":
		return h.authenticate(ctx, &e)
	}
	s := &sender{rules: h.rules()}
	if e.certificate != "" {
		var known bool
		if s.user, known = s.rules.User(e.certificate); !known {
			return nil, fmt.Errorf("%w: the certificate names %s, and %w", credentials.ErrWrong, quote(e.certificate), ErrCertificate)
		}
	}
	return s, nil
}

// peerSender returns the sender of a request from a cluster node, trusting the user that it names.
func (h *Handler) peerSender(e *authInfo) (*sender, error) {
	s := &sender{rules: h.rules(), peer: true}
	switch {
	case e.onBehalfOf == "0", e.onBehalfOf == "" && !e.forwarded:
		s.node = true
	case e.onBehalfOf != "": // otherwise the client is anonymous: the forwarding node did not enforce access yet
		id, err := strconv.ParseUint(e.onBehalfOf, 10, 64)
		u, known := s.rules.UserByID(id)
		if err != nil || !known {
			return nil, access.ErrUserGone
		}
		s.user = u
	}
	return s, nil
}

// checkAuthorization authenticates the Authorization header.
func (h *Handler) checkAuthorization(ctx context.Context, s *sender, e *authInfo) (err error) {
	scheme, presented, _ := strings.Cut(e.authorization, " ")
	presented = strings.TrimSpace(presented)
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return h.checkToken(s, presented)
	case strings.EqualFold(scheme, "Basic"):
		decoded, err := base64.StdEncoding.DecodeString(presented)
		name, password, both := strings.Cut(string(decoded), ":")
		if err != nil || !both {
			return unauthorized("malformed Basic credentials: expected name:password in base64")
		}
		s.user, err = h.checkPassword(ctx, name, password, e.from)
		return err
	}
	return unauthorized("the Authorization scheme must be Bearer or Basic")
}

func (h *Handler) checkToken(s *sender, text string) (err error) {
	if h.opts.Credentials == nil {
		return errNoCredentials
	}
	s.user, s.token, err = h.opts.Credentials.Token(text)
	return err
}

// checkPassword authenticates a name and a password that came from the address from.
func (h *Handler) checkPassword(ctx context.Context, name, password, from string) (*access.User, error) {
	if h.opts.Credentials == nil {
		return nil, errNoCredentials
	}
	at, _ := netip.ParseAddrPort(from) // clients without an address share one rate limit
	u, err := h.opts.Credentials.Password(ctx, name, password, at.Addr())
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return nil, &failure{
			status: http.StatusServiceUnavailable, code: codeBusy, retry: true,
			detail: "too many passwords are waiting to be checked; nothing was changed: try again soon, or log in once and send the token",
		}
	}
	return u, err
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
func (k *tokenCache) sum(e *authInfo) [sha256.Size]byte {
	var space [256]byte
	b := append(space[:0], k.key[:]...)
	b = append(append(b, e.authorization...), 0)
	return sha256.Sum256(append(b, e.cookie...))
}

func (k *tokenCache) find(sum [sha256.Size]byte, now *access.Rules) *sender {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if s := k.senders[sum]; s != nil && s.rules == now {
		return s
	}
	return nil
}

func (k *tokenCache) add(sum [sha256.Size]byte, s *sender) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.senders == nil {
		k.senders = map[[sha256.Size]byte]*sender{}
		time.AfterFunc(tokenCacheTTL, k.clear)
	}
	if len(k.senders) < maxCachedTokens {
		k.senders[sum] = s
	}
}

func (k *tokenCache) clear() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.senders = nil
}

// authenticate returns the sender for the token or password in e.
func (h *Handler) authenticate(ctx context.Context, e *authInfo) (*sender, error) {
	sum, rules := h.tokenCache.sum(e), h.rules()
	if s := h.tokenCache.find(sum, rules); s != nil {
		return s, nil
	}
	s := &sender{rules: rules}
	var err error
	if e.authorization != "" {
		err = h.checkAuthorization(ctx, s, e)
	} else {
		err = h.checkToken(s, e.cookie)
	}
	if err != nil {
		return nil, err
	}
	if s.token != nil { // a cached password would let guesses bypass the rate limit
		h.tokenCache.add(sum, s)
	}
	return s, nil
}

const (
	// rulesSyncTimeout is how long a request waits for rights that may just have been granted.
	rulesSyncTimeout = 2 * time.Second
	// rulesSyncInterval is the minimum time between two syncs. Each costs a round trip between
	// nodes, and unauthenticated clients could otherwise saturate the cluster with them.
	rulesSyncInterval = 5 * time.Millisecond
)

// rulesSync brings this node's access rules up to date with the cluster. Concurrent callers share
// one read barrier.
type rulesSync struct {
	background *background
	barrier    func(ctx context.Context, o node.ReadOptions) (time.Duration, error)

	mu   sync.Mutex
	next chan struct{} // closed when the pending sync completes; nil if none is pending
	last time.Time     // when the last sync started
}

// await returns after a sync that starts after the call, or when ctx ends.
func (n *rulesSync) await(ctx context.Context) {
	n.mu.Lock()
	done := n.next
	if done == nil {
		done = make(chan struct{})
		n.next = done
		n.background.after(rulesSyncInterval-time.Since(n.last), func(ctx context.Context) {
			defer close(done)
			n.mu.Lock()
			n.next, n.last = nil, time.Now()
			n.mu.Unlock()
			ctx, cancel := context.WithTimeout(ctx, rulesSyncTimeout)
			defer cancel()
			_, _ = n.barrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}) // callers check whether the rules changed
		})
	}
	n.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-n.background.ctx.Done():
	}
}

// refreshRules catches up with the cluster, and reports whether the rules now differ from the given
// version. They may have changed before the call.
func (h *Handler) refreshRules(ctx context.Context, version uint64) bool {
	if h.rules().Changes() != version {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, rulesSyncTimeout)
	defer cancel()
	h.rulesSync.await(ctx)
	return h.rules().Changes() != version
}

// awaitRules returns once this node's rules are recent enough to act on. After a restart or a
// partition they may still have a revoked token, or not yet say that access is enforced. The leader
// cannot compensate, because forwarded requests name a user, not a token. The error is
// [node.ErrNotCaughtUp] or wraps [node.ErrTooStale].
func (h *Handler) awaitRules(ctx context.Context) error {
	outdated := h.optional.freshness.CheckAccessCurrent()
	if outdated == nil {
		return nil
	}
	if leader, known := h.node.Leader(); known && leader.ID != h.node.ID() && !h.rules().Enforced() {
		return nil // this node vouches for no user, so the leader decides
	}
	if _, err := h.leader.ReadBarrier(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}); err != nil {
		return outdated
	}
	return nil
}
