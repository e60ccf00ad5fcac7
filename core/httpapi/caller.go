package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/opstream"
	"github.com/forkbikash/keyval/core/ratelimit"
	"github.com/forkbikash/keyval/core/watch"
)

// pathCall is where the leader serves what followers pass on for another API.
const pathCall = "/call"

// Caller is who uses another API over the same node, such as etcd's. Whoever has rights here has
// them there, and both APIs share limits, watches and the way to the leader. It is safe for
// concurrent use.
type Caller struct {
	h         *Handler
	r         *http.Request // shows who it is
	from      *lasting      // nil if the call is forwarded
	forwarded bool
	who       func() (*sender, error)
}

// CallerOf returns who sends r, or what another protocol says in its place: the header
// Authorization, TLS, and RemoteAddr.
func (h *Handler) CallerOf(r *http.Request) *Caller {
	from := h.lastingOf(r)
	from.outlastsLogin = true
	return &Caller{h: h, r: r, from: from, who: from.sender}
}

// Guard calls end within a second once the caller of a long-lived call has lost access: its token
// was revoked, its user deleted, its password changed, may refuses it, or this node is too stale to
// know ([node.ErrTooStale]). A login that only expires, or is evicted by newer ones, does not end
// the call. May is asked whenever the rules change. End is called at most once, and never after stop
// has returned. Neither may block. The caller must be one of [Handler.CallerOf].
func (c *Caller) Guard(may func(*access.User) error, end func(why error)) (stop func()) {
	return c.from.guard(func(s *sender) error {
		if s.user == nil {
			return ErrStranger
		}
		return may(s.user)
	}, end)
}

// AwaitRules returns once this node's rules are recent enough to admit a call, which they may not be
// after a restart or a partition. The error is [node.ErrNotCaughtUp] or wraps [node.ErrTooStale].
func (c *Caller) AwaitRules(ctx context.Context) error { return c.h.awaitRules(ctx) }

// Forwarded says whether another node has passed on the call. It is not to be passed on again.
func (c *Caller) Forwarded() bool { return c.forwarded }

// Encrypted says whether the call came on an encrypted connection.
func (c *Caller) Encrypted() bool { return c.r.TLS != nil }

// Addr is the address of the client, or of the node that has passed on the call.
func (c *Caller) Addr() string { return c.r.RemoteAddr }

// Allow asks may whether the caller is allowed something. While nothing is enforced, everybody is,
// and may is not asked. A node that is behind makes sure before it refuses anybody.
func (c *Caller) Allow(ctx context.Context, may func(*access.User) error) error {
	judged := c.h.rules().Changes()
	err := c.Check(may)
	if mayBeNew(err) && c.h.learnRights(ctx, judged) {
		return c.Check(may)
	}
	return err
}

// Check is [Caller.Allow] by the rules that this node has now. It is for calls that were admitted
// before.
func (c *Caller) Check(may func(*access.User) error) error {
	if !c.h.rules().Enforced() {
		return nil
	}
	s, err := c.who()
	if err != nil {
		return err
	}
	if s.user == nil {
		return ErrStranger
	}
	return may(s.user)
}

// ErrStranger says that whoever calls must be known, and shows nothing of who it is.
var ErrStranger = errors.New("authentication required")

// User is who calls: [access.Everybody] while nothing is enforced.
func (c *Caller) User(ctx context.Context) (u *access.User, err error) {
	u = access.Everybody
	err = c.Allow(ctx, func(is *access.User) error {
		u = is
		return nil
	})
	return u, err
}

// Begin counts a call, or a watch, against the caller's limits. The error is a
// *[ratelimit.ExceededError].
func (c *Caller) Begin(kind ratelimit.Kind) (ratelimit.Place, error) {
	limits := c.h.clientLimits()
	if limits == (ratelimit.Limits{}) || c.forwarded {
		return ratelimit.Place{}, nil
	}
	var s *sender
	if c.h.rules().Enforced() {
		s, _ = c.who() // a stranger counts by the address
	}
	return c.h.limiter.Begin(clientOf(s, c.r), kind, limits)
}

// AtLeader has the leader serve a call, once at most, by its Options.Call. The error is that of
// [leaderlink.Link.Do], or says why the leader would not serve it; refused says that the reply is
// an error of the other API.
func (c *Caller) AtLeader(ctx context.Context, leader node.Peer, name string, request []byte) (reply []byte, refused bool, err error) {
	w := &answer{}
	if c.h.rules().Enforced() {
		if w.sender, err = c.who(); err != nil {
			return nil, false, err
		}
	}
	r := &http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: pathCall, RawQuery: name},
		Header: c.r.Header, TLS: c.r.TLS, RemoteAddr: c.r.RemoteAddr,
	}
	result, err := c.h.passOn(ctx, w, r.WithContext(ctx), leader, &mux.Operation{Body: request})
	switch {
	case err != nil:
		return nil, false, err
	case result.Status == http.StatusOK, result.Status == http.StatusUnprocessableEntity:
		return result.Body, result.Status != http.StatusOK, nil
	}
	return nil, false, &AnswerError{leader.ID, result.Status, result.Body}
}

// AnswerError is the leader's answer to a call that did not reach the other API.
type AnswerError struct {
	Leader string
	Status int
	Body   []byte // an api.Problem
}

func (e *AnswerError) Error() string {
	return fmt.Sprintf("the leader, %s, answered %d: %s", e.Leader, e.Status, e.Body)
}

// postCall serves what a follower passes on for another API.
func (h *Handler) postCall(w *answer, r *http.Request, _ string) error {
	if h.opts.Call == nil {
		return badRequest(codeNotFound, "this node serves no other API")
	}
	request, err := h.readBody(w, r)
	if err != nil {
		return err
	}
	ctx, cancel := w.within(r, h.opts.RequestTimeout)
	defer cancel()
	from := &Caller{h: h, r: r, forwarded: true, who: func() (*sender, error) { return h.senderOf(w, r) }}
	reply, refused := h.opts.Call(ctx, from, r.URL.RawQuery, request)
	status := http.StatusOK
	if refused {
		status = http.StatusUnprocessableEntity
	}
	h.send(w, status, typeBytes, reply)
	return nil
}

// Command implements [opstream.Commander].
func (s operations) Command(o *mux.Operation) *opstream.Command {
	name, is := strings.CutPrefix(o.Target, pathCall+"?")
	if !is || o.Method != http.MethodPost || s.h.opts.Command == nil || s.h.rules().Enforced() && !s.from.isPeer() {
		return nil
	}
	c, answer := s.h.opts.Command(name, o.Body)
	if c == nil {
		return nil
	}
	return &opstream.Command{Command: c, Answer: func(r *fsm.Result) *mux.Result {
		return &mux.Result{Status: http.StatusOK, Fields: ofBytes, Body: answer(r)}
	}}
}

var ofBytes = mux.Fields(nil).With(contentType, api.TypeBytes)

// Watches are those of the node, for every API.
func (h *Handler) Watches() *watch.Hub { return h.watches }

// ReadBarrier is [leaderlink.Link.ReadBarrier].
func (h *Handler) ReadBarrier(ctx context.Context, o node.ReadOptions) error {
	_, err := h.untilReadable(ctx, o)
	return err
}

// AfterLeave calls f once the client of r sends no more, if that is noticed before stop is called. It
// is for handlers that wait for long on a connection of [Listener], once the body was read. A client
// that only ends its side of the connection counts as one that has left.
func AfterLeave(r *http.Request, f func()) (stop func() bool) { return onLeave(r, f) }

// LogIn checks a name and a password, and returns the caller as that user. A node that has passed on
// the call has checked them.
func (c *Caller) LogIn(ctx context.Context, name, password string) (*Caller, error) {
	if c.forwarded {
		if s, err := c.who(); err != nil || s.user != nil {
			return c, err
		}
	}
	u, err := c.h.knownBy(ctx, name, password, c.r.RemoteAddr)
	if err != nil {
		return nil, err
	}
	as := *c
	as.who = func() (*sender, error) { return c.h.stillUser(u) }
	return &as, nil
}

// stillUser is somebody who was known by a password, as long as that is the same.
func (h *Handler) stillUser(u *access.User) (*sender, error) {
	rules := h.rules()
	now, found := rules.UserByID(u.ID())
	if !found || now.Password() != u.Password() {
		return nil, access.ErrUserGone
	}
	return &sender{rules: rules, user: now}, nil
}

// Detached returns the caller as its user alone, whatever has become of its token or password. It
// is for undoing what an ended call has left behind. The user's permissions still apply.
func (c *Caller) Detached() *Caller {
	if c.from == nil || c.from.proved.Load() == nil {
		return c
	}
	was, as := c.from.proved.Load(), *c
	as.who = func() (*sender, error) {
		rules := c.h.rules()
		u, found := rules.UserByID(was.user.ID())
		if !found {
			return nil, access.ErrUserGone
		}
		return &sender{rules: rules, user: u}, nil
	}
	return &as
}

// Audit writes down what became of the call, at the node that the client talks to.
func (c *Caller) Audit(e audit.Event) {
	if c.h.opts.Audit == nil || c.forwarded {
		return
	}
	w := &answer{}
	if c.h.rules().Enforced() {
		w.sender, _ = c.who() // else it is known by what it shows
	}
	e.From = c.r.RemoteAddr
	if e.User == "" {
		e.User = c.h.userIn(w, &http.Request{Header: c.r.Header, URL: &url.URL{}})
	}
	c.h.opts.Audit.Write(e)
}

// ReadBody reads the body of a request to another API, within the limits that those to this one have.
// Once the request is answered, done has to be called: it gives back the memory, and lets clients see
// the answer that send all before they read.
func (h *Handler) ReadBody(rw http.ResponseWriter, r *http.Request) (body []byte, done func(), err error) {
	w := &answer{ResponseWriter: rw}
	done = func() { h.memory.letGo(w, 0) }
	if body, err = h.readBody(w, r); err != nil {
		finish := answerEarly(w, r)
		return nil, func() {
			finish()
			h.memory.letGo(w, 0)
		}, err
	}
	return body, done, nil
}
