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

// sender is who sends a request, by the rules of a moment. It never changes.
type sender struct {
	rules *access.Rules
	peer  bool             // a node sends it, for itself or for another
	user  *access.User     // nil for a stranger, and for a node that asks for itself
	node  bool             // which one does
	token *commandpb.Token // that proves who the user is; nil if something else does
}

// who is the user, if there is one.
func (s *sender) who() (*access.User, error) {
	if s.user == nil {
		return nil, unauthorized("authentication required")
	}
	return s.user, nil
}

// senderOf finds who sends r, by the rules of the moment.
func (h *Handler) senderOf(w *answer, r *http.Request) (s *sender, err error) {
	if w.sender != nil && w.sender.rules == h.rules() {
		return w.sender, nil
	}
	if result, is := w.ResponseWriter.(*recorder); is && result.from != nil {
		s, err = result.from.senderOf(r)
	} else {
		s, err = h.identify(r.Context(), h.evidenceOf(r))
	}
	if err != nil {
		return nil, err
	}
	w.sender = s
	return s, nil
}

// userOf is the user who sends r: [access.Everybody] while nothing is enforced.
func (h *Handler) userOf(w *answer, r *http.Request) (*access.User, error) {
	if !h.rules().Enforced() {
		return access.Everybody, nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return nil, err
	}
	return s.who()
}

// allow asks may whether the sender of r is allowed something. While nothing is enforced,
// everybody is. This node may be behind, and not know yet of a user, a token or a right: before
// it refuses, it makes sure.
func (h *Handler) allow(w *answer, r *http.Request, may func(*sender) error) error {
	judged := h.rules().Changes()
	err := h.ask(w, r, may)
	if err == nil {
		return nil
	}
	if mayBeNew(err) && h.learnRights(r.Context(), judged) {
		return h.ask(w, r, may)
	}
	return err
}

// mayBeNew says whether a refusal is for something that the cluster may know already, and this node
// not yet.
func mayBeNew(err error) bool {
	return errors.Is(err, credentials.ErrWrong) || errors.Is(err, access.ErrUserGone) || errors.As(err, new(*access.DeniedError))
}

func (h *Handler) ask(w *answer, r *http.Request, may func(*sender) error) error {
	if !h.rules().Enforced() {
		return nil
	}
	s, err := h.senderOf(w, r)
	if err != nil {
		return err
	}
	return may(s)
}

// recheck applies the rule of the route again, after the request has waited: for its body, or
// for this node to catch up.
func (h *Handler) recheck(w *answer, r *http.Request) error {
	if w.rule == anybody {
		return nil
	}
	if w.sender != nil && w.sender.peer && !w.isResult() {
		w.sender = nil // the rules do not tell whether its certificate is still accepted
	}
	return h.allow(w, r, w.rule.check)
}

// mayRead refuses who may not read a key. Behind a barrier, it goes by rules that are as new as
// what is read.
func (h *Handler) mayRead(w *answer, r *http.Request, key string) error {
	return h.allow(w, r, func(s *sender) error {
		u, err := s.who()
		if err != nil {
			return err
		}
		return u.CheckRead([]byte(key))
	})
}

// mayReadAll is mayRead for all keys from one to below another.
func (h *Handler) mayReadAll(w *answer, r *http.Request, from, to string) error {
	return h.allow(w, r, func(s *sender) error { return s.checkReadAll(from, to) })
}

func (s *sender) checkReadAll(from, to string) error {
	u, err := s.who()
	if err != nil {
		return err
	}
	if to == from+"\x00" {
		return u.CheckRead([]byte(from))
	}
	return u.CheckReadAll([]byte(from), []byte(to))
}

// evidence is what a request shows of who sends it.
type evidence struct {
	peer          bool   // it comes from a node of the cluster, as a certificate proves
	passedOn      bool   // by a node, or so it says
	asks          string // whom it is passed on for: a user by id, or 0 for a node; empty for a stranger
	authorization string
	cookie        string // the token in a login cookie, decrypted
	certificate   string // the name in the certificate of a client
	from          string // its address
}

func (h *Handler) evidenceOf(r *http.Request) evidence {
	e := evidence{passedOn: forwarded(r), asks: r.Header.Get(api.HeaderUser), from: r.RemoteAddr}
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

// isPeer says whether a node of the cluster sent r.
func (h *Handler) isPeer(r *http.Request) bool {
	if h.opts.PeerNode == nil {
		return false
	}
	_, is := h.opts.PeerNode(r)
	return is
}

// ErrCertificate says that the certificate of a client names nobody here. To ask again with another
// password or token would not help.
var ErrCertificate = errors.New("there is no such user")

// identify finds out who sends what shows e. To show nothing is no error: some calls are for
// everybody.
func (h *Handler) identify(ctx context.Context, e evidence) (*sender, error) {
	switch {
	case e.peer:
		return h.believe(&e)
	case e.passedOn || e.asks != "":
		return nil, forbidden("the headers %s and %s are reserved for cluster nodes, and this request has no node certificate: omit them, or make sure that the node presents its certificate",
			api.HeaderForwardedBy, api.HeaderUser)
	case e.authorization != "", e.cookie != "":
		return h.recognize(ctx, &e)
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

// believe takes a node at its word.
func (h *Handler) believe(e *evidence) (*sender, error) {
	s := &sender{rules: h.rules(), peer: true}
	switch {
	case e.asks == "0", e.asks == "" && !e.passedOn:
		s.node = true
	case e.asks != "": // else a stranger asked, at a node that did not yet want to know who does
		id, err := strconv.ParseUint(e.asks, 10, 64)
		u, known := s.rules.UserByID(id)
		if err != nil || !known {
			return nil, access.ErrUserGone
		}
		s.user = u
	}
	return s, nil
}

// authorize reads the header Authorization.
func (h *Handler) authorize(ctx context.Context, s *sender, e *evidence) (err error) {
	scheme, shown, _ := strings.Cut(e.authorization, " ")
	shown = strings.TrimSpace(shown)
	switch {
	case strings.EqualFold(scheme, "Bearer"):
		return h.checkToken(s, shown)
	case strings.EqualFold(scheme, "Basic"):
		decoded, err := base64.StdEncoding.DecodeString(shown)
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

// checkPassword finds the user of a name and a password that came from an address.
func (h *Handler) checkPassword(ctx context.Context, name, password, from string) (*access.User, error) {
	if h.opts.Credentials == nil {
		return nil, errNoCredentials
	}
	at, _ := netip.ParseAddrPort(from) // those without one share their attempts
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
	// recognizedFor is how long a token may have ended, or a login, before that is noticed.
	recognizedFor = time.Second
	maxRecognized = 10_000
)

// recognized are senders who were found by the rules of the moment. To check a
// token takes microseconds, and most requests show what others did a moment before.
type recognized struct {
	key [sha256.Size]byte // so that what is remembered reveals no token

	mu sync.RWMutex
	by map[[sha256.Size]byte]*sender // nil while nobody is remembered
}

func newRecognized() *recognized {
	k := &recognized{}
	_, _ = rand.Read(k.key[:]) // which never fails
	return k
}

// sum stands for the secret in e.
func (k *recognized) sum(e *evidence) [sha256.Size]byte {
	var space [256]byte
	b := append(space[:0], k.key[:]...)
	b = append(append(b, e.authorization...), 0)
	return sha256.Sum256(append(b, e.cookie...))
}

func (k *recognized) find(sum [sha256.Size]byte, now *access.Rules) *sender {
	k.mu.RLock()
	defer k.mu.RUnlock()
	if s := k.by[sum]; s != nil && s.rules == now {
		return s
	}
	return nil
}

func (k *recognized) add(sum [sha256.Size]byte, s *sender) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.by == nil {
		k.by = map[[sha256.Size]byte]*sender{}
		time.AfterFunc(recognizedFor, k.forget)
	}
	if len(k.by) < maxRecognized {
		k.by[sum] = s
	}
}

func (k *recognized) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.by = nil
}

// recognize finds who shows a secret.
func (h *Handler) recognize(ctx context.Context, e *evidence) (*sender, error) {
	sum, rules := h.recognized.sum(e), h.rules()
	if s := h.recognized.find(sum, rules); s != nil {
		return s, nil
	}
	s := &sender{rules: rules}
	var err error
	if e.authorization != "" {
		err = h.authorize(ctx, s, e)
	} else {
		err = h.checkToken(s, e.cookie)
	}
	if err != nil {
		return nil, err
	}
	if s.token != nil { // a cached password would let guesses bypass the rate limit
		h.recognized.add(sum, s)
	}
	return s, nil
}

// rule says who may make a call while access is enforced. The zero value lets nobody.
type rule struct {
	who   who
	right commandpb.Right // for calls that need one
}

type who int

const (
	_          who = iota
	everybody      // strangers too
	someUser       // also a node; the handler or the state machine looks at the keys
	someStream     // the same, with operations that have their own senders
	hasRight       // of the users; a node needs none for what nodes do
	isRoot
	isNode // of the cluster
)

var (
	anybody  = rule{who: everybody}
	users    = rule{who: someUser}
	streams  = rule{who: someStream}
	members  = rule{who: hasRight, right: commandpb.Right_RIGHT_MEMBERS}
	backups  = rule{who: hasRight, right: commandpb.Right_RIGHT_BACKUP}
	metrics  = rule{who: hasRight, right: commandpb.Right_RIGHT_METRICS}
	settings = rule{who: hasRight, right: commandpb.Right_RIGHT_SETTINGS}
	root     = rule{who: isRoot}
	nodes    = rule{who: isNode}
)

// method is one of a resource. The zero value is none.
type method struct {
	serve handlerFunc
	rule  rule
}

// may is the method that those call whom the rule lets.
func (r rule) may(serve handlerFunc) method { return method{serve, r} }

// check refuses whom the rule does not let.
func (r rule) check(s *sender) error {
	switch {
	case r.who == everybody, r.who == isNode && s.peer, r.who == someStream && s.peer:
		return nil
	case r.who == isNode || r.who == 0:
		return forbidden("this endpoint is only for cluster nodes and requires a node certificate")
	case s.node && (r.who == someUser || r.right == commandpb.Right_RIGHT_MEMBERS || r.right == commandpb.Right_RIGHT_METRICS):
		return nil
	}
	u, err := s.who()
	switch {
	case err != nil:
		return err
	case r.who == hasRight:
		return u.CheckRight(r.right)
	case r.who == isRoot:
		return u.CheckRoot()
	}
	return nil
}

const (
	// rightsPatience is how long a request waits for rights that may have been given.
	rightsPatience = 2 * time.Second
	// rightsPause is between two looks, which take the nodes a round trip. Strangers could
	// have them do nothing else.
	rightsPause = 5 * time.Millisecond
)

// newRights has this node catch up with what the cluster has decided of users and rights. Those
// who ask at the same time share a look.
type newRights struct {
	behind *background
	look   func(ctx context.Context, o node.ReadOptions) (time.Duration, error)

	mu   sync.Mutex
	next chan struct{} // closed behind the look that has not begun yet; nil if nobody waits
	last time.Time     // when one began
}

// await returns behind a look that begins after the call, or when ctx ends.
func (n *newRights) await(ctx context.Context) {
	n.mu.Lock()
	done := n.next
	if done == nil {
		done = make(chan struct{})
		n.next = done
		n.behind.after(rightsPause-time.Since(n.last), func(ctx context.Context) {
			defer close(done)
			n.mu.Lock()
			n.next, n.last = nil, time.Now()
			n.mu.Unlock()
			ctx, cancel := context.WithTimeout(ctx, rightsPatience)
			defer cancel()
			_, _ = n.look(ctx, node.ReadOptions{Consistency: node.ReadLinearizable}) // the rules tell whether it has helped
		})
	}
	n.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-n.behind.ctx.Done():
	}
}

// learnRights says whether the rules are others, once this node has caught up, than those by which
// it judged. They may have changed before it was called.
func (h *Handler) learnRights(ctx context.Context, judged uint64) bool {
	if h.rules().Changes() != judged {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, rightsPatience)
	defer cancel()
	h.newRights.await(ctx)
	return h.rules().Changes() != judged
}

// knowsCurrent is a node that can tell whether its rules may be outdated.
type knowsCurrent interface {
	CaughtUp() bool
	CheckAccessCurrent() error
}

// alwaysCurrent stands in for a node that cannot.
type alwaysCurrent struct{}

func (alwaysCurrent) CaughtUp() bool            { return true }
func (alwaysCurrent) CheckAccessCurrent() error { return nil }

// awaitRules returns once this node's rules are recent enough to act on. After a restart or a
// partition they may still have a revoked token, or not yet say that access is enforced. The
// leader cannot make up for that: it is told a user, not a token. The error is
// [node.ErrNotCaughtUp] or wraps [node.ErrTooStale].
func (h *Handler) awaitRules(ctx context.Context) error {
	outdated := h.current.CheckAccessCurrent()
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
