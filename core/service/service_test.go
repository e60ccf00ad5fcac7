package service

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/internal/inflight"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/ratelimit"
)

// Most of the service is tested through the APIs, in core/httpapi and apps/keyval/internal/etcd/etcdapi.

// fixture is the follower n2 of a cluster whose only user is root. It allows one request at a time.
type fixture struct {
	*fsm.State
	inflight.Holder
	unused
	s     *Service
	index uint64

	barrierErr error

	rootID string
	bearer string // root's
}

// unused supplies the methods that no test calls.
type unused struct{ deeper }

type deeper struct{ Node }

func newFixture(t testing.TB, enforced, refer bool) *fixture {
	f := &fixture{State: fsm.New()}
	f.s = New(Config{
		Node: f, Refer: refer, Now: time.Now,
		Credentials: credentials.NewChecker(credentials.Config{Rules: f.Access}),
	})
	t.Cleanup(f.s.Close)
	root := f.apply(t, command.AddUser(&commandpb.User{Name: "root", Roles: []string{access.Root}}))
	secret, hash := credentials.NewSecret()
	token := f.apply(t, command.AddToken(&commandpb.Token{User: root, Kind: commandpb.Token_KIND_PROGRAM, SecretHash: hash}))
	f.rootID, f.bearer = strconv.FormatUint(root, 10), "Bearer "+credentials.FormatToken(token, secret)
	f.apply(t, command.Configure(&commandpb.Settings{MaxRequestsAtOnce: new(uint64(1))}))
	f.apply(t, command.Enforce(enforced))
	return f
}

func (f *fixture) apply(t testing.TB, c *commandpb.Command) (id uint64) {
	t.Helper()
	f.index++
	r := f.ApplyEntry(fsm.Entry{Index: f.index, Term: 1, Version: command.Version, Time: time.Now(), Commands: []*commandpb.Command{c}}, nil)[0]
	if r.Err != nil {
		t.Fatalf("%v: %v", c, r.Err)
	}
	return r.ID
}

func (*fixture) ID() string                { return "n2" }
func (*fixture) Leader() (node.Peer, bool) { return node.Peer{ID: "n1"}, true }
func (*fixture) Cluster() node.Cluster     { return node.Cluster{} }
func (*fixture) Halted() error             { return nil }
func (*fixture) CheckStalled() error       { return nil }
func (*fixture) CheckLeader() error        { return nil }
func (*fixture) CaughtUp() bool            { return true }
func (*fixture) CheckAccessCurrent() error { return nil }

func (*fixture) ProposeAll(context.Context, []*commandpb.Command) ([]fsm.Result, error) {
	return nil, node.ErrNoLeader
}

func (f *fixture) Registry() node.Registry { return f.State }

func (f *fixture) ReadBarrier(context.Context, node.ReadOptions) (time.Duration, error) {
	return 0, f.barrierErr
}

func (*fixture) Term() uint64                    { return 1 }
func (*fixture) LeaderChange() node.LeaderChange { return node.LeaderChange{Leader: "n1"} }

// client is a [Proof].
type client struct {
	isNode    bool
	presented Credentials
}

func (c client) Node() (string, bool)     { return "n3", c.isNode }
func (client) CertificateUser() string    { return "" }
func (c client) Credentials() Credentials { return c.presented }

func (f *fixture) request(t testing.TB, from client) *Caller {
	c := f.s.NewRequest(t.Context(), Origin{Addr: "10.0.0.1:1", Forwarded: from.presented.Forwarded, Proof: from}, nil)
	return &c
}

func TestWhichRequestsAreRateLimited(t *testing.T) {
	forwarded := client{presented: Credentials{Forwarded: true}}
	for _, tt := range []struct {
		name, call string
		enforced   bool
		from       client
		want       bool
	}{
		{"client", "GET /keys", false, client{}, true},
		{"probe", "GET /readyz", true, client{}, false},
		{"node", "GET /keys", true, client{isNode: true}, false},
		{"possibly a node", "GET /status", false, client{}, false},
		{"possibly forwarded", "GET /keys", false, forwarded, false},
		{"falsely forwarded", "POST /login", true, forwarded, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t, tt.enforced, false)
			if _, err := f.request(t, tt.from).Enter(PolicyOf(tt.call)); err != nil {
				t.Fatal(err)
			}
			_, err := f.request(t, tt.from).Enter(PolicyOf(tt.call))
			if got := errors.As(err, new(*ratelimit.ExceededError)); got != tt.want {
				t.Errorf("a second request: got %v, want it limited: %v", err, tt.want)
			}
		})
	}
}

func TestUnknownToken(t *testing.T) {
	for _, tt := range []struct {
		name             string
		ahead            uint64 // of the last id that the node knows
		barrierErr, want error
	}{
		{"new id", 1, nil, credentials.ErrInvalid},
		{"new id without a leader", 1, node.ErrNoLeader, node.ErrTooStale},
		{"old id without a leader", 0, node.ErrNoLeader, credentials.ErrInvalid},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t, true, false)
				f.barrierErr = tt.barrierErr
				secret, _ := credentials.NewSecret()
				from := client{presented: Credentials{Token: credentials.FormatToken(f.LastID()+tt.ahead, secret)}}
				if _, err := f.request(t, from).Enter(PolicyOf("GET /keys")); !errors.Is(err, tt.want) {
					t.Errorf("got %v, want %v", err, tt.want)
				}
			})
		})
	}
}

func TestFollowerForwardsOrRefers(t *testing.T) {
	for _, tt := range []struct {
		name                                  string
		enforced, refer, referable, forwarded bool
		want                                  bool
	}{
		{name: "default", referable: true},
		{name: "configured to refer", refer: true, referable: true, want: true},
		{name: "not referable", refer: true},
		{name: "access is enforced", enforced: true, refer: true, referable: true},
		{name: "already forwarded", forwarded: true, want: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t, tt.enforced, tt.refer)
			c := f.request(t, client{presented: Credentials{Authorization: f.bearer, Forwarded: tt.forwarded}})
			if _, err := c.Enter(PolicyOf("POST /key")); err != nil {
				t.Fatal(err)
			}
			got := !tt.want
			err := c.Serve(t.Context(), nil, Call{Referable: tt.referable, Elsewhere: func(_ context.Context, _ node.Peer, refer bool) error {
				got = refer
				return nil
			}})
			if err != nil || got != tt.want {
				t.Errorf("got refer = %v, %v, want %v", got, err, tt.want)
			}
		})
	}
}

func TestForwardedCallIsNotForwardedAgain(t *testing.T) {
	c := newFixture(t, false, false).request(t, client{presented: Credentials{Forwarded: true}})
	if _, err := c.Forward(t.Context(), node.Peer{}, mux.Operation{}); !errors.Is(err, errForwarded) {
		t.Errorf("got %v, want %v", err, errForwarded)
	}
}

func TestCallThatMayCommitIsNotForwarded(t *testing.T) {
	moved := &node.NotLeaderError{Leader: node.Peer{ID: "n1"}}
	for failure, want := range map[error]bool{moved: true, errors.Join(moved, node.ErrUnknownOutcome): false} {
		got := false
		_ = newFixture(t, false, false).request(t, client{}).Serve(t.Context(), nil, Call{
			Name: "/etcdserverpb.KV/Put",
			Here: func(context.Context) error { return failure },
			Elsewhere: func(context.Context, node.Peer, bool) error {
				got = true
				return nil
			},
		})
		if got != want {
			t.Errorf("after %q: forwarded: %t, want %t", failure, got, want)
		}
	}
}

func TestOnlyNodesForwardCalls(t *testing.T) {
	f := newFixture(t, true, false)
	f.s.Register(Calls{Call: func(ctx context.Context, from *Caller, _ string, _ []byte) ([]byte, bool) {
		u, err := from.User(ctx)
		return []byte(u.Name()), err != nil
	}})
	named := Credentials{Forwarded: true, OnBehalfOf: f.rootID}
	if user, _, err := f.request(t, client{true, named}).ServeCall(t.Context(), "", nil, nil); string(user) != "root" {
		t.Errorf("a node's call: got the user %q, %v, want root", user, err)
	}
	for _, presented := range []Credentials{{}, {Authorization: f.bearer}, named} {
		_, _, err := f.request(t, client{false, presented}).ServeCall(t.Context(), "", nil, nil)
		if e, is := errors.AsType[*Error](err); !is || e.Code != api.CodeForbidden {
			t.Errorf("a client's call with %+v: got %v, want it forbidden", presented, err)
		}
	}
}

// BenchmarkSweep is one tick with 100,000 open watches.
func BenchmarkSweep(b *testing.B) {
	f := newFixture(b, true, false)
	r := f.s.revoker
	r.ticking = true // so no timer runs
	for range 100_000 {
		c := f.s.NewCaller(Origin{Proof: client{presented: Credentials{Authorization: f.bearer}}})
		defer c.AfterRevoked(access.NeedsUser.Check, func(error) {})()
	}
	tick := func() {
		for _, call := range r.due(false) {
			r.check(call, nil)
		}
	}
	tick()
	b.Run("idle", func(b *testing.B) {
		for b.Loop() {
			tick()
		}
	})
	b.Run("rules changed", func(b *testing.B) {
		for b.Loop() {
			f.apply(b, command.Enforce(true))
			tick()
		}
	})
}
