package httpapi

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/tick"
)

// sweepEvery bounds how long a stream stays open after this node has learned that its client
// lost access.
const sweepEvery = 250 * time.Millisecond

// guards ends the long-lived requests of both APIs, such as watches, streams and downloads, when
// their clients lose access. One timer runs while any is open. A tick costs the same for any
// number of them, unless the rules have changed, a token has expired, or the node has become
// stale: only then are all of them checked. Those of nodes are checked at each tick.
type guards struct {
	h *Handler

	mu      sync.Mutex
	all     map[*guard]struct{}
	peers   map[*guard]struct{} // also in all
	ticking bool
	changes uint64 // of the rules, at the last check of all
	expiry  int64  // when the next token of a guard expires, in Unix milliseconds; 0 for never
}

// guard belongs to one request.
type guard struct {
	from *streamAuth
	may  func(*sender) error

	mu  sync.Mutex
	end func(why error) // nil once it was called, or the request is over
}

func newGuards(h *Handler) *guards {
	return &guards{h: h, all: map[*guard]struct{}{}, peers: map[*guard]struct{}{}}
}

// guard calls end once the client has lost access: its credential is no longer valid, may refuses
// it, or this node is too stale to know. It does so at most once, possibly before it returns, and
// never after stop has returned. Neither may nor end may block.
func (l *streamAuth) guard(may func(*sender) error, end func(why error)) (stop func()) {
	gs, g := l.h.guards, &guard{from: l, may: may, end: end}
	gs.add(g)
	gs.check(g, l.h.tooStale()) // access may have ended since the request was admitted
	return func() {
		gs.remove(g)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.end = nil
	}
}

// lostAccess returns why a guard has canceled ctx, or nil if none has.
func lostAccess(ctx context.Context) error {
	why := context.Cause(ctx)
	if errors.Is(why, context.Canceled) || errors.Is(why, context.DeadlineExceeded) {
		return nil
	}
	return why
}

func (gs *guards) add(g *guard) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	gs.all[g] = struct{}{}
	if g.from.info.peer {
		gs.peers[g] = struct{}{}
	}
	if !gs.ticking {
		gs.ticking = true
		time.AfterFunc(tick.Until(sweepEvery), gs.sweep)
	}
}

func (gs *guards) remove(g *guard) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	delete(gs.all, g)
	delete(gs.peers, g)
}

// sweep is one tick.
func (gs *guards) sweep() {
	stale := gs.h.tooStale()
	for _, g := range gs.due(stale != nil) {
		if g.from.needsVerification() && gs.h.rules().Enforced() {
			go gs.check(g, stale) // a password takes long to check
		} else {
			gs.check(g, stale)
		}
	}
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.ticking = len(gs.all) > 0; gs.ticking {
		time.AfterFunc(tick.Until(sweepEvery), gs.sweep)
	}
}

// due returns the guards whose verdict may have changed since the last tick.
func (gs *guards) due(stale bool) []*guard {
	changes, now := gs.h.rules().Changes(), gs.h.nowMs()
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if !stale && changes == gs.changes && (gs.expiry == 0 || now < gs.expiry) {
		return slices.Collect(maps.Keys(gs.peers))
	}
	gs.changes, gs.expiry = changes, 0
	return slices.AppendSeq(make([]*guard, 0, len(gs.all)), maps.Keys(gs.all))
}

// check ends the request of g if its client has lost access.
func (gs *guards) check(g *guard, stale error) {
	why := gs.verdict(g, stale)
	if why == nil {
		return
	}
	gs.remove(g)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.end != nil {
		g.end(why)
		g.end = nil
	}
}

func (gs *guards) verdict(g *guard, stale error) error {
	if err := g.from.checkPeer(); err != nil {
		return err
	}
	if !gs.h.rules().Enforced() {
		return nil
	}
	s, err := g.from.verify()
	if err != nil {
		return err
	}
	if err := g.may(s); err != nil {
		return err
	}
	if ends := g.from.expiryOf(s); ends != 0 {
		gs.noteExpiry(ends)
	}
	if s.peer && s.user == nil { // a follower's link to a new leader; each operation is checked
		return nil
	}
	return stale
}

func (gs *guards) noteExpiry(ms int64) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if gs.expiry == 0 || ms < gs.expiry {
		gs.expiry = ms
	}
}

// tooStale returns an error if this node has been without a leader for too long to know who has
// access.
func (h *Handler) tooStale() error {
	if err := h.optional.freshness.CheckAccessCurrent(); errors.Is(err, node.ErrTooStale) {
		return err
	}
	return nil
}

// nowMs is the time in the unit of tokens.
func (h *Handler) nowMs() int64 {
	return h.opts.Now().UnixMilli() //nolint:forbidigo // nodes have no other clock in common
}

// streamAuth authenticates the client of a long-lived request. It verifies the client's secret
// once. After that it only checks that the token or the user's password is unchanged in the rules.
type streamAuth struct {
	h    *Handler
	info authInfo
	peer *http.Request // has the certificate of a node; nil for other clients

	// outlastsLogin lets the request go on when its login expires or is evicted by newer ones.
	// Clients of etcd do not log in again while they watch.
	outlastsLogin bool

	verified  atomic.Pointer[sender] // the owner of the secret; nil until it is verified
	last      atomic.Pointer[sender] // caches the result of sender
	evicted   atomic.Bool            // the login was evicted by newer ones
	peerEnded atomic.Bool            // the node's certificate is no longer accepted
}

func (h *Handler) newStreamAuth(r *http.Request) *streamAuth {
	l := &streamAuth{h: h, info: h.authInfoOf(r)}
	if l.info.peer {
		l.peer = r
	}
	return l
}

// admittedAuth is newStreamAuth for a request whose route has already verified its secret, if
// access is enforced.
func (h *Handler) admittedAuth(w *response, r *http.Request) *streamAuth {
	l := h.newStreamAuth(r)
	l.verified.Store(w.sender)
	return l
}

// revokedError says why a secret that was valid no longer is.
type revokedError string

func (e revokedError) Error() string { return string(e) }

// Unwrap makes both APIs respond as they would to a new request with that secret.
func (revokedError) Unwrap() error { return credentials.ErrWrong }

const (
	errUserDeleted     revokedError = "the user was deleted"
	errPasswordChanged revokedError = "the user's password was changed"
	errTokenRevoked    revokedError = "the token was revoked"
)

var errPeerEnded = forbidden("the node certificate of this connection is no longer accepted: its node was removed, or it has expired or was replaced")

// sender returns the client's identity under the current rules.
func (l *streamAuth) sender() (*sender, error) {
	if l.peerEnded.Load() {
		return nil, errPeerEnded
	}
	if last := l.last.Load(); last != nil && last.rules == l.h.rules() {
		return last, nil
	}
	fresh := l.needsVerification()
	s, err := l.verify()
	if err != nil {
		return nil, err
	}
	l.last.Store(s)
	if s.token != nil { // which may expire
		time.AfterFunc(tokenCacheTTL, func() { l.last.Store(nil) })
		if !fresh {
			_, _ = l.h.authenticate(context.Background(), &l.info) // only to record the use of the token
		}
	}
	return s, nil
}

// senderOf returns the sender of an operation on the stream. On a node's stream, each operation
// names its own.
func (l *streamAuth) senderOf(r *http.Request) (*sender, error) {
	if l.peerEnded.Load() {
		return nil, errPeerEnded
	}
	if l.info.peer {
		e := l.info
		e.forwarded, e.onBehalfOf = forwarded(r), r.Header.Get(api.HeaderUser)
		return l.h.identify(r.Context(), e)
	}
	if r.Header["Authorization"] != nil {
		return nil, badRequest(codeUnsupportedHeader, "a stream belongs to one user: send Authorization with POST %s, and not with its operations", pathStream)
	}
	if forwarded(r) || r.Header[api.HeaderUser] != nil {
		return l.h.identify(r.Context(), l.h.authInfoOf(r)) // which refuses it
	}
	return l.sender()
}

// isPeer reports whether the client is a node, as of the last call of checkPeer.
func (l *streamAuth) isPeer() bool { return l.info.peer && !l.peerEnded.Load() }

// checkPeer checks that the node's certificate is still accepted. A refusal is final.
func (l *streamAuth) checkPeer() error {
	if l.info.peer && (l.peerEnded.Load() || !l.h.isPeer(l.peer)) {
		l.peerEnded.Store(true)
		return errPeerEnded
	}
	return nil
}

func (l *streamAuth) hasSecret() bool { return l.info.authorization != "" || l.info.cookie != "" }

// needsVerification reports whether the secret has yet to be checked. Only then can verify block.
func (l *streamAuth) needsVerification() bool { return l.hasSecret() && l.verified.Load() == nil }

// verify is sender without its cache. It never checks a password twice, so an open stream does
// not count as a wrong guess when the password changes.
func (l *streamAuth) verify() (*sender, error) {
	if !l.hasSecret() {
		return l.h.identify(context.Background(), l.info)
	}
	was := l.verified.Load()
	if was == nil {
		var err error
		if was, err = l.h.identify(context.Background(), l.info); err != nil {
			return nil, err
		}
		l.verified.Store(was)
	}
	rules := l.h.rules()
	u, found := rules.UserByID(was.user.ID())
	switch {
	case !found:
		return nil, errUserDeleted
	case u.Password() != was.user.Password() && was.token.GetKind() != commandpb.Token_KIND_PROGRAM:
		return nil, errPasswordChanged
	case was.token != nil:
		if err := l.checkToken(rules, was); err != nil {
			return nil, err
		}
	}
	if was.rules == rules {
		return was, nil
	}
	return &sender{rules: rules, user: u, token: was.token}, nil
}

// checkToken returns an error if the token of s was revoked or has expired.
func (l *streamAuth) checkToken(rules *access.Rules, s *sender) error {
	if l.evicted.Load() {
		return nil
	}
	t, found := rules.Token(s.token.GetId())
	switch {
	case !found && l.outlasts(s.token) && l.h.wasEvicted(rules, s.token):
		l.evicted.Store(true)
	case !found, !bytes.Equal(t.GetSecretHash(), s.token.GetSecretHash()): // a backup may have another with that id
		return errTokenRevoked
	}
	if ends := l.expiryOf(s); ends != 0 && l.h.nowMs() >= ends {
		return credentials.ErrEnded
	}
	return nil
}

func (l *streamAuth) outlasts(t *commandpb.Token) bool {
	return l.outlastsLogin && t.GetKind() == commandpb.Token_KIND_LOGIN
}

// expiryOf returns when the token of s ends the request, in Unix milliseconds, or 0 for never.
func (l *streamAuth) expiryOf(s *sender) int64 {
	if l.outlasts(s.token) {
		return 0
	}
	return s.token.GetEndsMs()
}

// logins summarizes each user's logins, so that many streams do not each scan all tokens.
type logins struct {
	changes uint64 // of the rules
	of      map[uint64]userLogins
}

type userLogins struct {
	count  int
	oldest uint64 // id
}

// wasEvicted reports whether a login that is missing from the rules was evicted by newer ones. The
// rules do not record why a token is gone. But if the user has the maximum number of logins, all of
// them newer, it would be gone by now even if it was not revoked.
func (h *Handler) wasEvicted(rules *access.Rules, login *commandpb.Token) bool {
	all := h.logins.Load()
	if all == nil || all.changes != rules.Changes() {
		all = &logins{changes: rules.Changes(), of: map[uint64]userLogins{}}
		for _, t := range rules.Tokens() { // ascending by id
			if t.GetKind() != commandpb.Token_KIND_LOGIN {
				continue
			}
			of := all.of[t.GetUser()]
			if of.count++; of.count == 1 {
				of.oldest = t.GetId()
			}
			all.of[t.GetUser()] = of
		}
		h.logins.Store(all)
	}
	of := all.of[login.GetUser()]
	return of.count >= access.MaxLogins && of.oldest > login.GetId()
}
