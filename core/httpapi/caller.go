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

// pathCall is where the leader serves the calls of another API that followers forward.
const pathCall = "/call"

// Caller is a client of another API on the same node, such as etcd's. Both APIs share permissions,
// rate limits, watches and the link to the leader. It is safe for concurrent use.
type Caller struct {
	h         *Handler
	r         *http.Request // carries the credentials
	from      *streamAuth   // nil if the call is forwarded
	forwarded bool
	sender    func() (*sender, error)
}

// CallerOf returns the sender of r. Another protocol can build an r that has only the Authorization
// header, TLS and RemoteAddr.
func (h *Handler) CallerOf(r *http.Request) *Caller {
	from := h.newStreamAuth(r)
	from.outlastsLogin = true
	return &Caller{h: h, r: r, from: from, sender: from.sender}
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

// Forwarded reports whether another node forwarded the call. It must not be forwarded again.
func (c *Caller) Forwarded() bool { return c.forwarded }

// Encrypted reports whether the call came on an encrypted connection.
func (c *Caller) Encrypted() bool { return c.r.TLS != nil }

// Addr returns the address of the client, or of the node that forwarded the call.
func (c *Caller) Addr() string { return c.r.RemoteAddr }

// Allow authorizes the caller with may. While access is not enforced, it allows everything without
// calling may. Before it refuses, it catches up with the cluster in case its rules are outdated.
func (c *Caller) Allow(ctx context.Context, may func(*access.User) error) error {
	return c.h.retryIfOutdated(ctx, func() error { return c.Check(may) })
}

// Check is like [Caller.Allow] but uses this node's current rules without catching up. It is for
// calls that were already admitted.
func (c *Caller) Check(may func(*access.User) error) error {
	if !c.h.rules().Enforced() {
		return nil
	}
	s, err := c.sender()
	if err != nil {
		return err
	}
	if s.user == nil {
		return ErrStranger
	}
	return may(s.user)
}

// ErrStranger means that authentication is required and the caller presented no credentials.
var ErrStranger = errors.New("authentication required")

// User returns the calling user, or [access.Anonymous] while access is not enforced.
func (c *Caller) User(ctx context.Context) (u *access.User, err error) {
	u = access.Anonymous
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
		s, _ = c.sender() // an unauthenticated client is counted by address
	}
	return c.h.limiter.Begin(clientOf(s, c.r), kind, limits)
}

// AtLeader forwards a call to the leader, at most once, which serves it with Options.Call. The
// error comes from [leaderlink.Link.Do] or says why the leader rejected the call. If refused is
// true, reply is an error of the other API.
func (c *Caller) AtLeader(ctx context.Context, leader node.Peer, name string, request []byte) (reply []byte, refused bool, err error) {
	w := &response{}
	if c.h.rules().Enforced() {
		if w.sender, err = c.sender(); err != nil {
			return nil, false, err
		}
	}
	r := &http.Request{
		Method: http.MethodPost, URL: &url.URL{Path: pathCall, RawQuery: name},
		Header: c.r.Header, TLS: c.r.TLS, RemoteAddr: c.r.RemoteAddr,
	}
	result, err := c.h.forwardOperation(ctx, w, r.WithContext(ctx), leader, &mux.Operation{Body: request})
	switch {
	case err != nil:
		return nil, false, err
	case result.Status == http.StatusOK, result.Status == http.StatusUnprocessableEntity:
		return result.Body, result.Status != http.StatusOK, nil
	}
	return nil, false, &AnswerError{leader.ID, result.Status, result.Body}
}

// AnswerError is the leader's response to a call that did not reach the other API.
type AnswerError struct {
	Leader string
	Status int
	Body   []byte // an api.Problem
}

func (e *AnswerError) Error() string {
	return fmt.Sprintf("the leader, %s, answered %d: %s", e.Leader, e.Status, e.Body)
}

// postCall serves a call of another API that a follower forwarded.
func (h *Handler) postCall(w *response, r *http.Request, _ string) error {
	if h.opts.Call == nil {
		return badRequest(codeNotFound, "this node serves no other API")
	}
	request, err := h.readBody(w, r)
	if err != nil {
		return err
	}
	ctx, cancel := w.withTimeout(r, h.opts.RequestTimeout)
	defer cancel()
	from := &Caller{h: h, r: r, forwarded: true, sender: func() (*sender, error) { return h.senderOf(w, r) }}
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
	c, resp := s.h.opts.Command(name, o.Body)
	if c == nil {
		return nil
	}
	return &opstream.Command{Command: c, Answer: func(r *fsm.Result) *mux.Result {
		return &mux.Result{Status: http.StatusOK, Fields: bytesFields, Body: resp(r)}
	}}
}

var bytesFields = mux.Fields(nil).With(contentType, api.TypeBytes)

// Watches returns the node's watch hub, which all APIs share.
func (h *Handler) Watches() *watch.Hub { return h.watches }

// ReadBarrier is [leaderlink.Link.ReadBarrier].
func (h *Handler) ReadBarrier(ctx context.Context, o node.ReadOptions) error {
	_, err := h.barrier(ctx, o)
	return err
}

// AfterLeave calls f when the client of r stops sending, if that is noticed before stop is called.
// It is for handlers that wait a long time on a connection of [Listener] after reading the body. A
// client that half-closes the connection counts as disconnected.
func AfterLeave(r *http.Request, f func()) (stop func() bool) { return onDisconnect(r, f) }

// LogIn checks a name and a password, and returns the caller as that user. For a forwarded call,
// the forwarding node has already checked them.
func (c *Caller) LogIn(ctx context.Context, name, password string) (*Caller, error) {
	if c.forwarded {
		if s, err := c.sender(); err != nil || s.user != nil {
			return c, err
		}
	}
	u, err := c.h.authenticatePassword(ctx, name, password, c.r.RemoteAddr)
	if err != nil {
		return nil, err
	}
	as := *c
	as.sender = func() (*sender, error) { return c.h.revalidateUser(u) }
	return &as, nil
}

// revalidateUser returns the sender for a user who logged in with a password, unless the user was
// deleted or the password has changed.
func (h *Handler) revalidateUser(u *access.User) (*sender, error) {
	rules := h.rules()
	now, found := rules.UserByID(u.ID())
	if !found || now.Password() != u.Password() {
		return nil, access.ErrUserGone
	}
	return &sender{rules: rules, user: now}, nil
}

// Detached returns a caller for the same user that stays valid even if the token or password does
// not. It is for cleaning up after a call has ended. The user's permissions still apply.
func (c *Caller) Detached() *Caller {
	if c.from == nil || c.from.verified.Load() == nil {
		return c
	}
	was, as := c.from.verified.Load(), *c
	as.sender = func() (*sender, error) {
		rules := c.h.rules()
		u, found := rules.UserByID(was.user.ID())
		if !found {
			return nil, access.ErrUserGone
		}
		return &sender{rules: rules, user: u}, nil
	}
	return &as
}

// Audit logs the outcome of the call, if this is the node that the client is connected to.
func (c *Caller) Audit(e audit.Event) {
	if c.h.opts.Audit == nil || c.forwarded {
		return
	}
	w := &response{}
	if c.h.rules().Enforced() {
		w.sender, _ = c.sender() // on error, auditUser uses the claimed name
	}
	e.From = c.r.RemoteAddr
	if e.User == "" {
		e.User = c.h.auditUser(w, &http.Request{Header: c.r.Header, URL: &url.URL{}})
	}
	c.h.opts.Audit.Write(e)
}

// ReadBody reads the body of a request to another API, under the same limits as this API. The
// caller must call done after responding. It releases the memory and discards any unread body, so
// that clients that send everything before they read can see the response.
func (h *Handler) ReadBody(rw http.ResponseWriter, r *http.Request) (body []byte, done func(), err error) {
	w := &response{ResponseWriter: rw}
	done = func() { h.memory.release(w, 0) }
	if body, err = h.readBody(w, r); err != nil {
		finish := respondEarly(w, r)
		return nil, func() {
			finish()
			h.memory.release(w, 0)
		}, err
	}
	return body, done, nil
}
