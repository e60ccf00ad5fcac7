package client_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/fake"
)

// Each call about users, roles, tokens and members sends the expected request.
func TestAccessRequests(t *testing.T) {
	ctx := t.Context()
	read := api.WithPrefix(api.AccessRead, "user/")
	for want, call := range map[string]func(c *client.Client) error{
		"GET /access ": func(c *client.Client) error { _, err := c.Access(ctx); return err },
		`PATCH /access {"enforced":true}`: func(c *client.Client) error {
			return c.EnforceAccess(ctx, true)
		},
		`POST /login {"name":"ann","password":"s"}`: func(c *client.Client) error {
			_, err := c.LogIn(ctx, api.Login{Name: "ann", Password: "s"})
			return err
		},
		"DELETE /login ":                       func(c *client.Client) error { return c.LogOut(ctx) },
		"GET /login ":                          func(c *client.Client) error { _, err := c.Self(ctx); return err },
		"GET /users?consistency=linearizable ": func(c *client.Client) error { _, err := c.Users(ctx); return err },
		"GET /users/a%2Fb?consistency=linearizable ": func(c *client.Client) error {
			_, err := c.User(ctx, "a/b")
			return err
		},
		`POST /users {"name":"ann","roles":["app"]}`: func(c *client.Client) error {
			return c.AddUser(ctx, api.NewUser{Name: "ann", Roles: []string{"app"}})
		},
		"DELETE /users/ann ": func(c *client.Client) error { return c.DeleteUser(ctx, "ann") },
		`PUT /users/ann/password {"password":"s"}`: func(c *client.Client) error {
			return c.SetPassword(ctx, "ann", api.Password{Password: "s"})
		},
		"PUT /users/ann/roles/app ":                func(c *client.Client) error { return c.GrantRole(ctx, "ann", "app") },
		"DELETE /users/ann/roles/app ":             func(c *client.Client) error { return c.RevokeRole(ctx, "ann", "app") },
		"GET /roles?consistency=linearizable ":     func(c *client.Client) error { _, err := c.Roles(ctx); return err },
		"GET /roles/app?consistency=linearizable ": func(c *client.Client) error { _, err := c.Role(ctx, "app"); return err },
		`POST /roles {"name":"app","permissions":[{"access":"read","prefix":"user/"}],"rights":[]}`: func(c *client.Client) error {
			return c.AddRole(ctx, api.Role{Name: "app", Permissions: []api.Permission{read}, Rights: []string{}})
		},
		"DELETE /roles/app ": func(c *client.Client) error { return c.DeleteRole(ctx, "app") },
		`POST /roles/app/grant {"permission":{"access":"read","prefix":"user/"}}`: func(c *client.Client) error {
			return c.GrantPermission(ctx, "app", api.Grant{Permission: &read})
		},
		`POST /roles/app/revoke {"right":"members"}`: func(c *client.Client) error {
			return c.RevokePermission(ctx, "app", api.Grant{Right: api.RightMembers})
		},
		"GET /tokens?consistency=linearizable ":          func(c *client.Client) error { _, err := c.Tokens(ctx, false); return err },
		"GET /tokens?consistency=linearizable&all=true ": func(c *client.Client) error { _, err := c.Tokens(ctx, true); return err },
		`POST /tokens {"kind":"join","ttl":60}`: func(c *client.Client) error {
			_, err := c.AddToken(ctx, api.NewToken{Kind: api.TokenJoin, TTL: 60})
			return err
		},
		`PATCH /cluster/node1 {"drained":true}`: func(c *client.Client) error {
			drained := true
			_, err := c.ChangeMember(ctx, "node1", api.MemberChange{Drained: &drained})
			return err
		},
		`POST /leader {"id":"node1"}`: func(c *client.Client) error { _, err := c.MoveLeadership(ctx, "node1"); return err },
		"POST /leader {}":             func(c *client.Client) error { _, err := c.MoveLeadership(ctx, ""); return err },
		"DELETE /tokens/7 ":           func(c *client.Client) error { return c.RevokeToken(ctx, "7") },
	} {
		t.Run(want, func(t *testing.T) {
			got := ""
			n := &network{nodes: map[string]http.HandlerFunc{"localhost": func(w http.ResponseWriter, r *http.Request) {
				got = r.Method + " " + r.URL.RequestURI() + " " + bodyOf(r)
				says("7", struct{}{})(w, r)
			}}}
			c, err := client.New([]string{"localhost"}, client.Options{Transport: n})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if err := call(c); err != nil || got != want {
				t.Errorf("got  %q, %v\nwant %q", got, err, want)
			}
		})
	}
}

func TestCredentials(t *testing.T) {
	for _, tt := range []struct {
		name string
		o    client.Options
		want string
	}{
		{"none", client.Options{}, ""},
		{"a token from a file", client.Options{Token: "kv_1_x\r\n"}, "Bearer kv_1_x"},
		{"a password in any script", client.Options{Username: "zoë", Password: "пароль: 1"}, "Basic em/DqzrQv9Cw0YDQvtC70Yw6IDE="},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var got []string
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				got = append(got, r.Header.Get("Authorization"))
				if r.URL.Path == "/watch" {
					sendOneChange(w, r)
					return
				}
				says("1", struct{}{})(w, r)
			})}}
			tt.o.Transport = n
			c, err := client.New([]string{"https://a"}, tt.o)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Put(t.Context(), "k", nil); err != nil {
				t.Fatal(err)
			}
			for _, err := range c.Watch(t.Context(), client.Prefix(""), client.AfterRevision(0)) {
				if err != nil {
					t.Error(err)
				}
				break
			}
			if len(got) < 2 || slices.ContainsFunc(got, func(s string) bool { return s != tt.want }) {
				t.Errorf("got %q, want %q with each request", got, tt.want)
			}
		})
	}
}

func TestRejectsMalformedCredentials(t *testing.T) {
	const secret = "geheim"
	for name, o := range map[string]client.Options{
		"two kinds":      {Token: secret, Username: "ann", Password: secret},
		"a blank token":  {Token: " \n"},
		"several lines":  {Token: secret + "\n" + secret},
		"no name":        {Password: secret},
		"no password":    {Username: "ann"},
		"a name of etcd": {Username: "ann:" + secret, Password: secret},
	} {
		if _, err := client.New([]string{"https://a"}, o); err == nil || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v, want an error without the secret", name, err)
		}
	}
}

// Secrets are never sent in plain text, not even to a leader that a node redirects to.
func TestSecretsAreNeverSentInPlainText(t *testing.T) {
	const token = "kv_1_geheim"
	_, err := client.New([]string{"https://a", "http://b"}, client.Options{Token: token})
	if err == nil || strings.Contains(err.Error(), token) || !strings.Contains(err.Error(), "https://") {
		t.Errorf("an endpoint in plain HTTP: got %v", err)
	}
	n := &network{nodes: map[string]http.HandlerFunc{
		"localhost": member("follower", refuses(api.Problem{
			Status: http.StatusTemporaryRedirect, Code: "not_leader", Leader: &api.Node{ID: "b", HTTPAddr: "b"},
		})),
		"b": member("leader", says("1", struct{}{})),
	}}
	c, err := client.New([]string{"localhost"}, client.Options{Transport: n, Token: token, Timeout: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Put(t.Context(), "k", nil); err == nil {
		t.Error("the write was served")
	}
	if _, err := c.Status(t.Context(), "b"); err == nil {
		t.Error("a node was asked how it is")
	}
	if slices.Contains(append(n.hosts(http.MethodPut), n.hosts(http.MethodGet)...), "b") {
		t.Error("the token went over the network in clear")
	}
	open := n.client(t)
	if _, err := open.LogIn(t.Context(), api.Login{Name: "ann", Password: "geheim"}); err == nil || strings.Contains(err.Error(), "geheim") {
		t.Errorf("a password was sent: %v", err)
	}
	if posts := n.hosts(http.MethodPost); len(posts) > 0 {
		t.Errorf("a password went to %v", posts)
	}
}

func TestAuthenticationAndPermissionErrors(t *testing.T) {
	for status, want := range map[int]error{http.StatusUnauthorized: client.ErrUnauthorized, http.StatusForbidden: client.ErrForbidden} {
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", refuses(api.Problem{Status: status, Code: "x"}))}}
		_, err := n.client(t).Put(t.Context(), "k", nil)
		if !errors.Is(err, want) || errors.Is(err, client.ErrUnknownOutcome) || len(n.hosts(http.MethodPut)) != 1 {
			t.Errorf("%d: got %v, want %v at once", status, err, want)
		}
	}
}

// A rate-limited client waits as long as the node says, and does not try other nodes meanwhile.
func TestRateLimitedCallWaits(t *testing.T) {
	for _, call := range []struct {
		name string
		do   func(ctx context.Context, c *client.Client) error
	}{
		{"read", func(ctx context.Context, c *client.Client) error { _, err := c.Get(ctx, "k"); return err }},
		{"write", func(ctx context.Context, c *client.Client) error { _, err := c.Put(ctx, "k", nil); return err }},
		{"watch", func(ctx context.Context, c *client.Client) error {
			for _, err := range c.Watch(ctx, client.Prefix(""), client.AfterRevision(0)) {
				return err
			}
			return nil
		}},
	} {
		t.Run(call.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				serve := func(w http.ResponseWriter, r *http.Request) {
					switch {
					case time.Since(began) < 5*time.Second:
						w.Header().Set("Retry-After", "5")
						refuses(api.Problem{Status: http.StatusTooManyRequests, Code: "too_many_requests"})(w, r)
					case r.URL.Path == "/watch":
						sendOneChange(w, r)
					default:
						says("1", struct{}{})(w, r)
					}
				}
				n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", serve), "b": member("follower", serve), "c": member("follower", serve)}}
				c := n.client(t)
				defer c.Close()
				if err := call.do(t.Context(), c); err != nil {
					t.Error(err)
				}
				n.mu.Lock()
				asked := slices.DeleteFunc(slices.Clone(n.asked), func(r *http.Request) bool { return r.URL.Path == "/status" })
				n.mu.Unlock()
				if waited := time.Since(began); waited != 5*time.Second || len(asked) != 2 {
					t.Errorf("it took %v and %d requests, want 5s and 2", waited, len(asked))
				}
			})
		})
	}
}

// A call whose deadline is too close for that wait fails immediately, and says why.
func TestRateLimitedCallFailsBeforeDeadline(t *testing.T) {
	n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "60")
		refuses(api.Problem{Status: http.StatusTooManyRequests, Code: "too_many_requests"})(w, r)
	})}}
	_, err := n.client(t).Put(t.Context(), "k", nil)
	if !errors.Is(err, client.ErrTooManyRequests) || errors.Is(err, client.ErrUnknownOutcome) {
		t.Errorf("got %v, want %v", err, client.ErrTooManyRequests)
	}
}

// sendOneChange sends one change to a watch.
func sendOneChange(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	_, _ = w.Write([]byte("event: put\nid: 2\ndata: {\"type\":\"put\",\"key\":\"k\",\"value\":\"\"}\n\n"))
}

// A write to an untrusted node counts as never sent.
func TestHTTPS(t *testing.T) {
	s := httptest.NewUnstartedServer(fake.New())
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	s.StartTLS()
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	for _, tt := range []struct {
		name    string
		secure  *tls.Config
		timeout time.Duration
		want    error
	}{
		{"trusted", &tls.Config{RootCAs: roots}, time.Minute, nil},
		{"unknown", nil, 300 * time.Millisecond, client.ErrUnavailable},
		{"of another authority", &tls.Config{RootCAs: x509.NewCertPool()}, 300 * time.Millisecond, client.ErrUnavailable},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, err := client.New([]string{s.URL}, client.Options{TLS: tt.secure, Timeout: tt.timeout})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			// A write's last attempt may time out during the handshake, which leaves its outcome
			// unknown.
			if _, err := c.Put(t.Context(), "user1", []byte("batman")); (err == nil) != (tt.want == nil) {
				t.Errorf("write: got %v, want %v", err, tt.want)
			}
			if _, err := c.Get(t.Context(), "user1"); !errors.Is(err, tt.want) {
				t.Errorf("read: got %v, want %v", err, tt.want)
			}
		})
	}
}
