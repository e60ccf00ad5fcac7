package service

import (
	"errors"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/node"
)

// freshness is that of a node which has fallen behind.
type freshness struct {
	*fixture
	caughtUp bool
	outdated error
}

func (f freshness) CaughtUp() bool            { return f.caughtUp }
func (f freshness) CheckAccessCurrent() error { return f.outdated }

func TestOutdatedRulesRevealNoPrefix(t *testing.T) {
	for _, tt := range []struct {
		caughtUp bool
		outdated error
		want     bool
	}{{true, nil, true}, {true, node.ErrTooStale, false}, {false, nil, false}} {
		f := newFixture(t, true, false)
		f.s.cfg.Node = freshness{f, tt.caughtUp, tt.outdated}
		c := f.request(t, client{true, Credentials{Forwarded: true, OnBehalfOf: f.rootID}})
		if got := c.MaySeePrefix("team/"); got != tt.want {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}

// leading makes the fixture the leader.
type leading struct{ freshness }

func (l leading) Leader() (node.Peer, bool) { return node.Peer{ID: l.ID()}, true }

// Only a follower that vouches for no user may leave the decision to the leader.
func TestWhoNeedsCurrentRules(t *testing.T) {
	for _, tt := range []struct{ leads, enforced, refused bool }{{false, false, false}, {false, true, true}, {true, false, true}} {
		f := newFixture(t, tt.enforced, false)
		f.s.cfg.Node, f.barrierErr = freshness{f, true, node.ErrTooStale}, node.ErrNoLeader
		if tt.leads {
			f.s.cfg.Node = leading{freshness{f, true, node.ErrTooStale}}
		}
		if err := f.request(t, client{}).AwaitRules(t.Context()); errors.Is(err, node.ErrTooStale) != tt.refused {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}

func TestTokenOfAnotherUserDoesNotLetRootLogIn(t *testing.T) {
	f := newFixture(t, false, false)
	f.s.cfg.Secured = func() bool { return true }
	f.apply(t, command.RevokeTokens(f.Access().Tokens()[0].GetId()))
	anna := f.apply(t, command.AddUser(&commandpb.User{Name: "anna"}))
	f.apply(t, command.AddToken(&commandpb.Token{User: anna, Kind: commandpb.Token_KIND_PROGRAM, SecretHash: []byte("hash")}))
	_, err := f.s.MayEnforce(false)
	if e, is := errors.AsType[*Error](err); !is || e.Code != api.CodeNoRoot {
		t.Errorf("got %v, want it refused for lack of a root", err)
	}
}

func TestClientCannotActForAnotherUser(t *testing.T) {
	f := newFixture(t, true, false)
	c := f.request(t, client{presented: Credentials{Authorization: f.bearer, OnBehalfOf: f.rootID}})
	if _, err := c.User(t.Context()); !errors.Is(err, errNotPeer) {
		t.Errorf("got %v, want %v", err, errNotPeer)
	}
}
