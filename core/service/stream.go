package service

import (
	"bytes"
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// streamAuth authenticates the client of a long-lived call. It verifies the client's secret
// once. After that it only checks that the token or the user's password is unchanged in the rules.
type streamAuth struct {
	s    *Service
	info authInfo
	peer Proof // of a node; nil for other clients

	// outlastsLogin lets the call continue when its login expires or is evicted by newer ones.
	// Clients of etcd do not log in again while they watch.
	outlastsLogin bool

	verified  atomic.Pointer[sender] // the owner of the secret; nil until it is verified
	last      atomic.Pointer[sender] // caches the result of sender
	evicted   atomic.Bool            // the login was evicted by newer ones
	peerEnded atomic.Bool            // the node's certificate is no longer accepted
}

// revokedError says why a secret that was valid no longer is.
type revokedError string

func (e revokedError) Error() string { return string(e) }

// Unwrap makes every API respond as it would to a new call with that secret.
func (revokedError) Unwrap() error { return credentials.ErrInvalid }

const (
	errUserDeleted     revokedError = "the user was deleted"
	errPasswordChanged revokedError = "the user's password was changed"
	errTokenRevoked    revokedError = "the token was revoked"
)

var errPeerEnded = &Error{api.CodeForbidden, "the node certificate of this connection is no longer accepted: its node was removed, or it has expired or was replaced"}

// sender returns the client's identity under the current rules.
func (a *streamAuth) sender() (*sender, error) {
	if a.peerEnded.Load() {
		return nil, errPeerEnded
	}
	if last := a.last.Load(); last != nil && last.rules == a.s.rules() {
		return last, nil
	}
	fresh := a.needsVerification()
	s, err := a.verify()
	if err != nil {
		return nil, err
	}
	a.last.Store(s)
	if s.token != nil { // which may expire
		time.AfterFunc(tokenCacheTTL, func() { a.last.Store(nil) })
		if !fresh {
			_, _ = a.s.authenticate(context.Background(), &a.info) // only to record the use of the token
		}
	}
	return s, nil
}

// senderOf returns the sender of an operation on the stream. On a node's stream, each operation
// names its own.
func (a *streamAuth) senderOf(ctx context.Context, op *Origin) (*sender, error) {
	if a.peerEnded.Load() {
		return nil, errPeerEnded
	}
	switch presented := op.Proof.Credentials(); {
	case a.info.peer:
		return a.s.peerSender(&authInfo{Credentials: presented})
	case presented.Authorization != "":
		return nil, &Error{api.CodeUnsupportedHeader, "a stream belongs to one user: send Authorization with POST /stream, and not with its operations"}
	case presented.Forwarded || presented.OnBehalfOf != "":
		return a.s.identify(ctx, op.authInfo()) // which refuses it
	}
	return a.sender()
}

// BatchSender returns the user and the credential of an operation on the caller's stream, so that it can
// be served in a batch. OnBehalfOf and checked are the operation's, as in [Credentials], and named reports
// whether they count. If ok is false, the operation must be served as a request.
func (c *Caller) BatchSender(onBehalfOf, checked []byte) (id uint64, credential access.Credential, named, ok bool) {
	switch {
	case !c.s.cfg.Node.CaughtUp(): // see AwaitRules
		return 0, credential, false, false
	case !c.s.rules().Enforced():
		return 0, credential, false, true
	case c.own.isPeer():
		id, err := strconv.ParseUint(string(onBehalfOf), 10, 64)
		credential, ok = parseCredential(checked)
		return id, credential, true, ok && err == nil && id != 0
	}
	from, err := c.own.sender()
	if err != nil || from.user == nil {
		return 0, credential, false, false
	}
	return from.user.ID(), from.credential, false, true
}

// BatchMayRead reports whether a user that [Caller.BatchSender] has returned may read a key now.
func (c *Caller) BatchMayRead(id uint64, key string) bool {
	rules := c.s.rules()
	if !rules.Enforced() {
		return true
	}
	if last := c.own.last.Load(); last != nil && last.rules == rules && last.user != nil && last.user.ID() == id {
		return last.user.MayRead([]byte(key)) // the common case: the stream's own user
	}
	u, known := rules.UserByID(id)
	return known && u.MayRead([]byte(key))
}

// isPeer reports whether the client is a node, as of the last call of checkPeer.
func (a *streamAuth) isPeer() bool { return a.info.peer && !a.peerEnded.Load() }

// checkPeer checks that the node's certificate is still accepted. A refusal is final.
func (a *streamAuth) checkPeer() error {
	if !a.info.peer {
		return nil
	}
	if _, accepted := a.peer.Node(); !accepted || a.peerEnded.Load() {
		a.peerEnded.Store(true)
		return errPeerEnded
	}
	return nil
}

// needsVerification reports whether the secret has yet to be checked. Only then can verify block.
func (a *streamAuth) needsVerification() bool { return a.info.hasSecret() && a.verified.Load() == nil }

// verify is sender without its cache. It never checks a password twice, so an open stream does
// not count as a wrong guess when the password changes.
func (a *streamAuth) verify() (*sender, error) {
	if !a.info.hasSecret() {
		return a.s.identify(context.Background(), a.info)
	}
	was := a.verified.Load()
	if was == nil {
		var err error
		if was, err = a.s.identify(context.Background(), a.info); err != nil {
			return nil, err
		}
		a.verified.Store(was)
	}
	rules := a.s.rules()
	u, found := rules.UserByID(was.user.ID())
	switch {
	case !found:
		return nil, errUserDeleted
	case u.Password() != was.user.Password() && was.token.GetKind() != commandpb.Token_KIND_PROGRAM:
		return nil, errPasswordChanged
	case was.token != nil:
		if err := a.checkToken(rules, was); err != nil {
			return nil, err
		}
	}
	if was.rules == rules {
		return was, nil
	}
	now := &sender{rules: rules, user: u, token: was.token, credential: was.credential}
	if a.evicted.Load() { // the call lasts until the password changes
		now.credential = u.PasswordCredential()
	}
	return now, nil
}

// checkToken returns an error if the token of s was revoked or has expired.
func (a *streamAuth) checkToken(rules *access.Rules, s *sender) error {
	if a.evicted.Load() {
		return nil
	}
	t, found := rules.Token(s.token.GetId())
	switch {
	case !found && a.outlasts(s.token) && a.s.wasEvicted(rules, s.token):
		a.evicted.Store(true)
	case !found, !bytes.Equal(t.GetSecretHash(), s.token.GetSecretHash()): // a backup may have another with that id
		return errTokenRevoked
	}
	if ends := a.expiryOf(s); ends != 0 && a.s.nowMs() >= ends {
		return credentials.ErrExpired
	}
	return nil
}

func (a *streamAuth) outlasts(t *commandpb.Token) bool {
	return a.outlastsLogin && t.GetKind() == commandpb.Token_KIND_LOGIN
}

// expiryOf returns when the token of s ends the call, in Unix milliseconds, or 0 for never.
func (a *streamAuth) expiryOf(s *sender) int64 {
	if a.outlasts(s.token) {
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
func (s *Service) wasEvicted(rules *access.Rules, login *commandpb.Token) bool {
	all := s.logins.Load()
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
		s.logins.Store(all)
	}
	of := all.of[login.GetUser()]
	return of.count >= access.MaxLogins && of.oldest > login.GetId()
}
