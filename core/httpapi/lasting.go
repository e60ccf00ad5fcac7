package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// lasting is the client of a long-lived request. It proves its secret once. From then on it is
// checked against the origin of that secret in the rules: the token, or the user's password.
type lasting struct {
	h     *Handler
	shows evidence
	peer  *http.Request // has the certificate of a node; nil for other clients

	// outlastsLogin lets the request go on when its login expires or is evicted by newer ones.
	// Clients of etcd do not log in again while they watch.
	outlastsLogin bool

	proved    atomic.Pointer[sender] // who the secret belonged to; nil until it is checked
	last      atomic.Pointer[sender] // caches the result of sender
	evicted   atomic.Bool            // the login has made room for newer ones
	peerEnded atomic.Bool            // the node's certificate is no longer accepted
}

func (h *Handler) lastingOf(r *http.Request) *lasting {
	l := &lasting{h: h, shows: h.evidenceOf(r)}
	if l.shows.peer {
		l.peer = r
	}
	return l
}

// admitted is lastingOf for a request whose secret was checked by its route, if access is enforced.
func (h *Handler) admitted(w *answer, r *http.Request) *lasting {
	l := h.lastingOf(r)
	l.proved.Store(w.sender)
	return l
}

// revokedError says why a secret that was valid no longer is.
type revokedError string

func (e revokedError) Error() string { return string(e) }

// Unwrap has both APIs answer as they do to a new request with that secret.
func (revokedError) Unwrap() error { return credentials.ErrWrong }

const (
	errUserDeleted     revokedError = "the user was deleted"
	errPasswordChanged revokedError = "the user's password was changed"
	errTokenRevoked    revokedError = "the token was revoked"
)

var errPeerEnded = forbidden("the node certificate of this connection is no longer accepted: its node was removed, or it has expired or was replaced")

// sender is who the client is now.
func (l *lasting) sender() (*sender, error) {
	if l.peerEnded.Load() {
		return nil, errPeerEnded
	}
	if last := l.last.Load(); last != nil && last.rules == l.h.rules() {
		return last, nil
	}
	fresh := l.needsProof()
	s, err := l.verify()
	if err != nil {
		return nil, err
	}
	l.last.Store(s)
	if s.token != nil { // which may expire
		time.AfterFunc(recognizedFor, func() { l.last.Store(nil) })
		if !fresh {
			_, _ = l.h.recognize(context.Background(), &l.shows) // only to note the use of the token
		}
	}
	return s, nil
}

// senderOf is who sends an operation of the stream. A node has its own for each.
func (l *lasting) senderOf(r *http.Request) (*sender, error) {
	if l.peerEnded.Load() {
		return nil, errPeerEnded
	}
	if l.shows.peer {
		e := l.shows
		e.passedOn, e.asks = forwarded(r), r.Header.Get(api.HeaderUser)
		return l.h.identify(r.Context(), e)
	}
	if r.Header["Authorization"] != nil {
		return nil, badRequest(codeUnsupportedHeader, "a stream belongs to one user: send Authorization with POST %s, and not with its operations", pathStream)
	}
	if forwarded(r) || r.Header[api.HeaderUser] != nil {
		return l.h.identify(r.Context(), l.h.evidenceOf(r)) // which refuses it
	}
	return l.sender()
}

// isPeer reports whether the client is a node, as of the last call of checkPeer.
func (l *lasting) isPeer() bool { return l.shows.peer && !l.peerEnded.Load() }

// checkPeer asks again whether the certificate of a node is accepted. A refusal is final.
func (l *lasting) checkPeer() error {
	if l.shows.peer && (l.peerEnded.Load() || !l.h.isPeer(l.peer)) {
		l.peerEnded.Store(true)
		return errPeerEnded
	}
	return nil
}

func (l *lasting) hasSecret() bool { return l.shows.authorization != "" || l.shows.cookie != "" }

// needsProof reports whether the secret has yet to be checked. Only then can verify block.
func (l *lasting) needsProof() bool { return l.hasSecret() && l.proved.Load() == nil }

// verify is sender without its cache. It never checks a password twice, so an open stream does
// not count as a wrong guess when the password changes.
func (l *lasting) verify() (*sender, error) {
	if !l.hasSecret() {
		return l.h.identify(context.Background(), l.shows)
	}
	was := l.proved.Load()
	if was == nil {
		var err error
		if was, err = l.h.identify(context.Background(), l.shows); err != nil {
			return nil, err
		}
		l.proved.Store(was)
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

// checkToken returns an error if the token that s has proved has ended.
func (l *lasting) checkToken(rules *access.Rules, s *sender) error {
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

func (l *lasting) outlasts(t *commandpb.Token) bool {
	return l.outlastsLogin && t.GetKind() == commandpb.Token_KIND_LOGIN
}

// expiryOf is when the request ends with the token of s, in Unix milliseconds; 0 for never.
func (l *lasting) expiryOf(s *sender) int64 {
	if l.outlasts(s.token) {
		return 0
	}
	return s.token.GetEndsMs()
}

// maxLogins is how many logins package access keeps of a user.
const maxLogins = 100

// logins summarizes those of each user, so that many streams do not each scan all tokens.
type logins struct {
	changes uint64 // of the rules
	of      map[uint64]userLogins
}

type userLogins struct {
	count  int
	oldest uint64 // id
}

// wasEvicted reports whether a login that the rules no longer have made room for newer ones. The
// rules do not record why a token is gone. But if the user has as many logins as there can be,
// all of them newer, it would be gone by now even if it was not revoked.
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
	return of.count >= maxLogins && of.oldest > login.GetId()
}
