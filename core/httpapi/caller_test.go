package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

// A call of another API continues when its login expires or is evicted, but not when it is revoked.
// With a program token, it ends in every case.
func TestCallerOutlastsLogin(t *testing.T) {
	const login, program = commandpb.Token_KIND_LOGIN, commandpb.Token_KIND_PROGRAM
	errTokenRevoked, errPasswordChanged := errors.New("the token was revoked"), errors.New("the user's password was changed")
	type step func(*testing.T, *virtual)
	expire := func(*testing.T, *virtual) { time.Sleep(2 * time.Minute) }
	revoke := func(t *testing.T, g *virtual) { g.change(t, command.RevokeTokens(g.token)) }
	password := func(t *testing.T, g *virtual) { g.setPassword(t, "another") }
	logIn := func(times int) step {
		return func(t *testing.T, g *virtual) {
			for range times {
				g.addToken(t, login)
			}
		}
	}
	logOut := func(t *testing.T, g *virtual) {
		id, _ := g.addToken(t, login)
		g.change(t, command.RevokeTokens(id))
	}
	evict := func(t *testing.T, g *virtual) {
		logIn(access.MaxLogins)(t, g)
		if _, found := g.Access().Token(g.token); found {
			t.Fatalf("%d newer logins have not evicted it", access.MaxLogins)
		}
	}
	for name, c := range map[string]struct {
		kind  commandpb.Token_Kind
		steps []step
		want  error
	}{
		"a login expires":                    {login, []step{expire}, nil},
		"a login is evicted":                 {login, []step{evict}, nil},
		"evicted, then another logs out":     {login, []step{evict, logOut}, nil},
		"a login is revoked":                 {login, []step{revoke}, errTokenRevoked},
		"the oldest of the most is revoked":  {login, []step{logIn(access.MaxLogins - 1), revoke}, errTokenRevoked},
		"expired, then revoked":              {login, []step{expire, revoke}, errTokenRevoked},
		"evicted, then the password changes": {login, []step{evict, password}, errPasswordChanged},
		"a program's token expires":          {program, []step{expire}, credentials.ErrExpired},
		"a program's token is revoked":       {program, []step{logIn(access.MaxLogins), revoke}, errTokenRevoked},
		"a program's user changes password":  {program, []step{password}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			runVirtual(t, false, func(t *testing.T, g *virtual) {
				caller := callerOf(g.handler, &http.Request{Header: headerOf(g.useToken(t, c.kind))})
				ctx, end := context.WithCancelCause(t.Context())
				defer caller.AfterRevoked(func(*access.User) error { return nil }, end)()
				for _, step := range c.steps {
					step(t, g)
					time.Sleep(time.Second)
				}
				if got := context.Cause(ctx); fmt.Sprint(got) != fmt.Sprint(c.want) {
					t.Errorf("the call ended with %v, want %v", got, c.want)
				}
				if _, got := caller.User(t.Context()); fmt.Sprint(got) != fmt.Sprint(c.want) {
					t.Errorf("its user: got %v, want %v", got, c.want)
				}
			})
		})
	}
}

// After another API checks a password, the call runs as that user, even at the leader.
func TestCallerLogsIn(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "pw")
	h := newHandler(s.stateNode, s.options(s.stateNode))
	defer h.stop()
	c := callerOf(h, &http.Request{Header: http.Header{}})
	if _, err := c.LogIn(t.Context(), "anna", "wrong"); err == nil {
		t.Error("a wrong password was accepted")
	}
	as, err := c.LogIn(t.Context(), "anna", "pw")
	if err != nil {
		t.Fatal(err)
	}
	if u, err := as.User(t.Context()); err != nil || u.Name() != "anna" {
		t.Errorf("%v calls: %v", u, err)
	}
	if _, err := c.User(t.Context()); err == nil {
		t.Error("the original caller is authenticated too")
	}
}

// No node can join a single node that enforces access, or that is enabling it.
func TestEnforcingOnSingleNode(t *testing.T) {
	s := newSecured(t)
	s.change(t, command.Enforce(false))
	o := s.options(s.stateNode)
	o.PeerNode = nil
	h := newHandler(s.stateNode, o)
	defer h.stop()
	if _, err := h.service.MayEnforce(true); err == nil {
		t.Error("it is allowed although the members are unknown")
	}
	s.members = []node.Member{{ID: "n1"}}
	done, err := h.service.MayEnforce(true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.service.MayEnforce(true); err == nil {
		t.Error("it is allowed twice at once")
	}
	joins := make(chan int)
	go func() { joins <- call(h, "POST", "/join", `{"id":"n2","addr":"n2:1"}`).Code }()
	s.change(t, command.Enforce(true))
	done()
	if code := <-joins; code != http.StatusConflict && code != http.StatusUnauthorized {
		t.Errorf("the join was answered with %d", code)
	}
	if len(s.joins) > 0 {
		t.Errorf("%v joined", s.joins)
	}
}

// callerOf returns the sender of r as another API sees it.
func callerOf(h *Handler, r *http.Request) *service.Caller {
	return h.CallerOn(r, r.Header.Get("Authorization"))
}
