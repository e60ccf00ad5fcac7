package httpapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/audit"
)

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
