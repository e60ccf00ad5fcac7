package service

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
)

// expiring returns a client with a new token of root.
func (f *fixture) expiring(t *testing.T, ttl time.Duration) client {
	t.Helper()
	root, _ := f.Access().User("root")
	secret, hash := credentials.NewSecret()
	id := f.apply(t, command.AddToken(&commandpb.Token{
		User: root.ID(), Kind: commandpb.Token_KIND_PROGRAM, SecretHash: hash, EndsMs: time.Now().Add(ttl).UnixMilli(),
	}))
	return client{presented: Credentials{Token: credentials.FormatToken(id, secret)}}
}

// The rules do not change when a token expires.
func TestCachedTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true, false)
		from := f.expiring(t, time.Minute)
		for _, want := range []error{nil, credentials.ErrExpired} {
			if _, err := f.request(t, from).User(t.Context()); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestEachCallEndsWhenItsTokenExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true, false)
		ended := make(chan error, 2)
		for _, from := range []client{f.expiring(t, time.Hour), f.expiring(t, time.Minute)} {
			defer f.s.NewCaller(Origin{Proof: from}).AfterRevoked(access.NeedsUser.Check, func(why error) { ended <- why })()
			time.Sleep(time.Second)
		}
		if time.Sleep(time.Minute); len(ended) != 1 {
			t.Fatalf("%d calls have ended, want 1", len(ended))
		}
		if why := <-ended; !errors.Is(why, credentials.ErrExpired) {
			t.Errorf("got %v, want %v", why, credentials.ErrExpired)
		}
	})
}

// The forwarding node may not know of a revocation, and no state machine checks a read or a change
// of the members.
func TestForwardedCredentialIsCheckedAgain(t *testing.T) {
	f := newFixture(t, true, false)
	token := f.Access().Tokens()[0]
	from := client{true, Credentials{Forwarded: true, OnBehalfOf: f.rootID, Checked: formatCredential(access.TokenCredential(token))}}
	if _, err := f.request(t, from).Enter(PolicyOf("DELETE /cluster/{id}")); err != nil {
		t.Fatal(err)
	}
	f.apply(t, command.RevokeTokens(token.GetId()))
	if _, err := f.request(t, from).Enter(PolicyOf("DELETE /cluster/{id}")); !errors.Is(err, access.ErrRevoked) {
		t.Errorf("got %v, want %v", err, access.ErrRevoked)
	}
}

// A node forwards an anonymous call if it does not know yet that access is enforced.
func TestForwardedCallLacksPermissionsOfNode(t *testing.T) {
	f := newFixture(t, true, false)
	for _, call := range []string{"DELETE /cluster/{id}", "GET /metrics", "GET /settings"} {
		for forwarded, want := range map[bool]error{false: nil, true: ErrUnauthenticated} {
			if _, err := f.request(t, client{true, Credentials{Forwarded: forwarded}}).Enter(PolicyOf(call)); !errors.Is(err, want) {
				t.Errorf("%s, forwarded %t: got %v, want %v", call, forwarded, err, want)
			}
		}
	}
}

// A password may change between its check and the proposal of the login's token.
func TestLoginInProgressEndsWithPassword(t *testing.T) {
	f := newFixture(t, true, false)
	hash, err := credentials.Hash(t.Context(), "old password")
	if err != nil {
		t.Fatal(err)
	}
	f.apply(t, command.SetPassword("root", hash))
	c, err := f.request(t, client{}).LogIn(t.Context(), "root", "old password")
	if err != nil {
		t.Fatal(err)
	}
	f.apply(t, command.SetPassword("root", "another hash"))
	if _, err := c.User(t.Context()); !errors.Is(err, access.ErrRevoked) {
		t.Errorf("got %v, want %v", err, access.ErrRevoked)
	}
}

func TestEnforcingNeedsRootWhoCanLogIn(t *testing.T) {
	for _, tt := range []struct {
		name    string
		kind    commandpb.Token_Kind
		ttl     time.Duration
		refused bool
	}{
		{"valid token", commandpb.Token_KIND_PROGRAM, time.Hour, false},
		{"join token", commandpb.Token_KIND_JOIN, time.Hour, true},
		{"expired token", commandpb.Token_KIND_PROGRAM, -time.Hour, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t, false, false)
			f.s.cfg.Secured = func() bool { return true }
			old := f.Access().Tokens()[0]
			f.apply(t, command.RevokeTokens(old.GetId()))
			f.apply(t, command.AddToken(&commandpb.Token{
				User: old.GetUser(), Kind: tt.kind, SecretHash: []byte("hash"), EndsMs: time.Now().Add(tt.ttl).UnixMilli(),
			}))
			_, err := f.s.MayEnforce(false)
			if e, is := errors.AsType[*Error](err); is != tt.refused || is && e.Code != api.CodeNoRoot {
				t.Errorf("got %v, want it refused: %t", err, tt.refused)
			}
		})
	}
}

// A follower may forward a login as the client that has sent it, which proves no password.
func TestForwardedLoginNeedsThePassword(t *testing.T) {
	f := newFixture(t, true, false)
	f.s.cfg.Timeout = time.Minute
	root, _ := f.Access().User("root")
	for name, c := range map[string]struct {
		checked access.Credential
		user    string
		want    error
	}{
		"password":     {root.PasswordCredential(), "root", nil},
		"API token":    {access.TokenCredential(f.Access().Tokens()[0]), "root", credentials.ErrInvalid},
		"another user": {root.PasswordCredential(), "anna", credentials.ErrInvalid},
	} {
		from := client{isNode: true, presented: Credentials{Forwarded: true, OnBehalfOf: f.rootID, Checked: formatCredential(c.checked)}}
		if _, err := f.request(t, from).LogIn(t.Context(), c.user, "guess"); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}
