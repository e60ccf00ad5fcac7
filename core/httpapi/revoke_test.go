package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/node"
)

// virtual is a node with the users of secured, in virtual time.
type virtual struct {
	*secured
	handler   *Handler
	transport http.RoundTripper
	token     uint64                // that useToken has made
	outdated  atomic.Pointer[error] // why the rules may be outdated; nil if they are current
	removed   atomic.Bool           // the node whose requests have the header Node
}

func (g *virtual) CaughtUp() bool { return !errors.Is(g.CheckAccessCurrent(), node.ErrNotCaughtUp) }

func (g *virtual) CheckAccessCurrent() error {
	if err := g.outdated.Load(); err != nil {
		return *err
	}
	return nil
}

func runVirtual(t *testing.T, http2 bool, test func(*testing.T, *virtual)) {
	synctest.Test(t, func(t *testing.T) {
		g := &virtual{secured: newSecuredState(t)}
		g.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) { return 0, g.CheckAccessCurrent() }
		o := g.options(g.stateNode)
		o.PeerNode = func(r *http.Request) (string, bool) { return "n2", r.Header["Node"] != nil && !g.removed.Load() }
		g.handler = newHandler(g, o)
		listen, server := newPipeListener(), NewServer(g.handler, o.Options)
		server.Protocols = new(http.Protocols)
		server.Protocols.SetHTTP1(!http2)
		server.Protocols.SetUnencryptedHTTP2(http2)
		g.transport = &http.Transport{
			Protocols: server.Protocols, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10},
			DialContext: func(context.Context, string, string) (net.Conn, error) { return listen.dial(), nil },
		}
		var serving sync.WaitGroup
		serving.Go(func() { _ = server.Serve(listen) })
		defer func() {
			g.handler.stop()
			_ = server.Close()
			serving.Wait()
			time.Sleep(time.Minute) // for handlers to notice
		}()
		test(t, g)
	})
}

// addToken gives anna a token that expires in a minute.
func (g *virtual) addToken(t testing.TB, kind commandpb.Token_Kind) (id uint64, header string) {
	anna, _ := g.Access().User("anna")
	secret, hash := credentials.NewSecret()
	ends := time.Now().Add(time.Minute).UnixMilli()
	id = g.change(t, command.AddToken(&commandpb.Token{User: anna.ID(), Kind: kind, SecretHash: hash, EndsMs: ends})).ID
	return id, "Authorization: Bearer " + credentials.FormatToken(id, secret)
}

func (g *virtual) useToken(t testing.TB, kind commandpb.Token_Kind) (header string) {
	g.token, header = g.addToken(t, kind)
	return header
}

// headerShare makes open send a watch on a stream.
const headerShare = "Share"

// open sends a request and reads the response slowly. The channel receives its text when it ends.
func (g *virtual) open(t *testing.T, request, headers string) <-chan string {
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, "http://n1"+target, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header = headerOf(headers)
	silent, client := io.Pipe()
	t.Cleanup(func() { _ = client.Close() })
	if method == http.MethodPost {
		r.Body = silent
	}
	transport := g.transport
	if r.Header[headerShare] != nil {
		streams := &sharing{RoundTripper: transport}
		t.Cleanup(streams.close)
		transport = streams
	}
	ended := make(chan string, 1)
	go func() {
		var text strings.Builder
		resp, err := transport.RoundTrip(r)
		if err == nil {
			defer resp.Body.Close() //nolint:errcheck // it was only read
		}
		for ; err == nil; time.Sleep(100 * time.Millisecond) {
			_, err = io.CopyN(&text, resp.Body, 32<<10)
		}
		ended <- text.String()[max(0, text.Len()-1000):] + " " + err.Error()
	}()
	return ended
}

func wantOpen(t *testing.T, ended <-chan string, d time.Duration) {
	t.Helper()
	select {
	case text := <-ended:
		t.Fatalf("it has ended with %q, want it open for %v", text, d)
	case <-time.After(d):
	}
}

func wantEnd(t *testing.T, ended <-chan string, want string) {
	t.Helper()
	select {
	case text := <-ended:
		if !strings.Contains(text, want) {
			t.Errorf("it has ended with %q, want %q", text, want)
		}
	case <-time.After(time.Second):
		t.Errorf("it is open after a second, want its end with %q", want)
	}
}

// idleRequests wait for as long as their clients like.
var idleRequests = map[string]struct{ request, headers string }{
	"watch":       {"GET /watch?prefix=a", ""},
	"EventSource": {"GET /watch?prefix=a", "\nAccept: text/event-stream"},
	"long poll":   {"GET /watch?prefix=a&wait=10m", ""},
	"stream":      {"POST /stream", ""},
	"no watches":  {"POST /watch", ""},
	"shared":      {"GET /watch?prefix=a", "\n" + headerShare + ": 1"},
}

func eachProtocol(t *testing.T, name string, test func(*testing.T, *virtual)) {
	t.Run(name+"/HTTP1", func(t *testing.T) { runVirtual(t, false, test) })
	t.Run(name+"/HTTP2", func(t *testing.T) { runVirtual(t, true, test) })
}

// loss is a way to lose access.
type loss struct {
	credential func(*testing.T, *virtual) (header string)
	lose       func(*testing.T, *virtual)
	want       string
	ofKeys     bool // it takes away no more than the permission for the keys
}

func losses() map[string]loss {
	program := func(t *testing.T, g *virtual) string { return g.useToken(t, commandpb.Token_KIND_PROGRAM) }
	login := func(t *testing.T, g *virtual) string { return g.useToken(t, commandpb.Token_KIND_LOGIN) }
	password := func(t *testing.T, g *virtual) string {
		g.setPassword(t, "pw")
		return basic("anna", "pw")
	}
	early := func(header string) func(*testing.T, *virtual) string {
		return func(t *testing.T, g *virtual) string {
			g.change(t, command.Enforce(false))
			return header
		}
	}
	peer := func(_ *testing.T, g *virtual) string {
		anna, _ := g.Access().User("anna")
		return "Node: n2\nKeyval-User: " + strconv.FormatUint(anna.ID(), 10)
	}
	by := func(c *commandpb.Command) func(*testing.T, *virtual) {
		return func(t *testing.T, g *virtual) { g.change(t, c) }
	}
	revoke := func(t *testing.T, g *virtual) { g.change(t, command.RevokeTokens(g.token)) }
	newPassword := func(t *testing.T, g *virtual) { g.setPassword(t, "another") }
	expire := func(_ *testing.T, g *virtual) {
		token, _ := g.Access().Token(g.token)
		time.Sleep(time.Until(dateOf(token.GetEndsMs())))
	}
	revokePermission := &commandpb.Command{Op: &commandpb.Command_ChangeAccess{ChangeAccess: &commandpb.ChangeAccess{
		Change: &commandpb.ChangeAccess_Revoke{Revoke: &commandpb.RolePermission{Role: "a", Permission: &commandpb.Permission{From: []byte("a"), To: []byte("b")}}},
	}}}
	return map[string]loss{
		"token revoked":         {program, revoke, "token was revoked", false},
		"logout":                {login, revoke, "token was revoked", false},
		"token expired":         {program, expire, "token has expired", false},
		"login expired":         {login, expire, "token has expired", false},
		"password of a login":   {login, newPassword, "password was changed", false},
		"password of Basic":     {password, newPassword, "password was changed", false},
		"user deleted":          {program, by(command.DeleteUser("anna")), "user was deleted", false},
		"role revoked":          {program, by(command.RevokeRole("anna", "a")), `"status":403`, true},
		"role deleted":          {program, by(command.DeleteRole("a")), `"status":403`, true},
		"permission revoked":    {program, by(revokePermission), `"status":403`, true},
		"enforced, no secret":   {early("Other: 1"), by(command.Enforce(true)), `"status":401`, false},
		"enforced, a wrong one": {early("Authorization: Bearer x"), by(command.Enforce(true)), `"status":401`, false},
		"node removed":          {peer, func(_ *testing.T, g *virtual) { g.removed.Store(true) }, "no longer accepted", false},
		"no leader for long":    {program, func(_ *testing.T, g *virtual) { g.outdated.Store(&node.ErrTooStale) }, api.CodeTooStale, false},
	}
}

// Idle watches and streams end within a second of any loss of access, and say why.
func TestIdleRequestsEndWithAccess(t *testing.T) {
	for use, u := range idleRequests {
		for name, l := range losses() {
			eachProtocol(t, use+"/"+name, func(t *testing.T, g *virtual) {
				ended := g.open(t, u.request, l.credential(t, g)+u.headers)
				wantOpen(t, ended, time.Second)
				g.change(t, command.DeleteUser("ben")) // which concerns others
				wantOpen(t, ended, time.Second)
				l.lose(t, g)
				if l.ofKeys && strings.HasPrefix(u.request, "POST") { // its operations are refused: see TestStreamLosesRights
					wantOpen(t, ended, time.Second)
					return
				}
				wantEnd(t, ended, l.want)
			})
		}
	}
}

func TestBackupEndsWithAccess(t *testing.T) {
	for name, lose := range map[string]func(token uint64) *commandpb.Command{
		"token revoked": func(token uint64) *commandpb.Command { return command.RevokeTokens(token) },
		"role revoked":  func(uint64) *commandpb.Command { return command.RevokeRole("carl", access.Root) },
	} {
		eachProtocol(t, name, func(t *testing.T, g *virtual) {
			for i := range 8 {
				value := make([]byte, 256<<10)
				_, _ = rand.Read(value) // backups are compressed
				g.change(t, command.Write(command.Put([]byte{'k', byte(i)}, value)))
			}
			token := g.addUser(t, "carl", access.Root)
			ended := g.open(t, "GET /backup", g.bearer["carl"])
			wantOpen(t, ended, time.Second)
			g.change(t, lose(token))
			wantEnd(t, ended, "")
			if g.handler.service.LastBackup() != nil {
				t.Error("the whole backup was sent")
			}
		})
	}
}

// A follower's link to the leader ends with its certificate, and so do its requests on a kept-alive
// connection.
func TestPeerStreamEndsWithCertificate(t *testing.T) {
	eachProtocol(t, "link", func(t *testing.T, g *virtual) {
		wantEnd(t, g.open(t, "GET /status", "Node: n2"), `"cluster_id"`)
		ended := g.open(t, "POST /stream", "Node: n2\nKeyval-Forwarded-By: n2")
		g.outdated.Store(&node.ErrTooStale) // as a leader is when it is elected after an outage
		wantOpen(t, ended, time.Second)
		g.removed.Store(true)
		wantEnd(t, ended, "no longer accepted")
		wantEnd(t, g.open(t, "GET /status", "Node: n2"), `"status":401`)
	})
}

// Idle watches and streams stay open despite their write deadlines.
func TestIdleRequestsStayOpen(t *testing.T) {
	for use, u := range idleRequests {
		eachProtocol(t, use, func(t *testing.T, g *virtual) {
			wantOpen(t, g.open(t, u.request, g.bearer["anna"]+u.headers), 2*time.Minute)
		})
	}
}

// After a restart or a partition a node may not know of a revocation. It then serves what operators
// need, and accepts no credential for anything else.
func TestOutdatedNodeServesOnlyDiagnosis(t *testing.T) {
	served := map[string]bool{
		"GET /healthz": true, "GET /readyz": true, "GET /openapi.json": true, "GET /login": true, "GET /encryption": true,
		"GET /status": true, "GET /cluster": true, "GET /overview": true, "GET /timeline": true, "GET /metrics": true, "GET /diagnostics": true,
		"POST /stream": true, "POST /watch": true, // which end at once, or refuse each operation
	}
	// Requests that are well-formed enough to get as far as the node.
	queries := map[string]string{"GET /watch": "?key=a", "DELETE /keys": "?prefix=a", "GET /diff": "?since_revision=0", "POST /revert": "?key=a", "DELETE /history": "?key=a", "PUT /restore/{id}": "?offset=0", "PUT /quotas": "?prefix=a", "DELETE /quotas": "?prefix=a", "DELETE /archives": "?name=a"}
	bodies := map[string]string{
		"POST /key": `{"a":"1"}`, "POST /login": `{"name":"anna","password":"pw"}`, "POST /leases": `{"ttl":60}`,
		"POST /compact": `{"revision":1}`, "POST /join": `{"id":"n3","addr":"n3:1"}`, "PATCH /access": `{"enforced":false}`,
		"POST /users": `{"name":"x"}`, "POST /roles": `{"name":"x"}`, "PUT /users/{name}/password": `{"password":"correct horse"}`,
		"POST /roles/{name}/grant": `{"right":"backup"}`, "POST /roles/{name}/revoke": `{"right":"backup"}`,
		"PATCH /cluster/{id}": `{"drained":true}`, "PATCH /settings": `{"max_requests_at_once":5}`, "POST /restore/{id}": `{"size":1}`,
		"POST /archives": `{"name":"a","keep_seconds":60}`,
		"PUT /quotas":    `{"max_keys":9}`, "PUT /restore/{id}": "x", "POST /revert": `{"to_revision":0}`, "POST /txn": `{"success":[{"op":"get","key":"a"}]}`,
	}
	// These are refused for another reason here: it has no login, key or way to change its encryption.
	otherwise := map[string]bool{"DELETE /login": true, "GET /key": true, "DELETE /key": true, "PUT /encryption": true}
	names := strings.NewReplacer("{key}", "a", "{id}", "1", "{name}", "anna", "{role}", "a")
	for _, why := range []error{node.ErrNotCaughtUp, node.ErrTooStale} {
		runVirtual(t, false, func(t *testing.T, g *virtual) {
			g.setPassword(t, "pw")
			g.outdated.Store(&why)
			before := g.proposed()
			for path, res := range g.handler.routes.named() {
				for _, verb := range []string{"GET", "PUT", "POST", "PATCH", "DELETE"} {
					call := verb + " " + path
					if serve, _ := res.method(verb); serve == nil || access.RequirementOf(call) == access.NeedsNode || otherwise[call] {
						continue
					}
					body := bodies[call]
					if body == "" && verb == "POST" && path != pathStream {
						body = "{}"
					}
					w := send(g.handler, verb, names.Replace(path)+queries[call], g.bearer["root"], body)
					if refused := w.Code == http.StatusServiceUnavailable; refused == served[call] {
						t.Errorf("%v: %s: got %d %.200s, want it served: %v", why, call, w.Code, w.Body, served[call])
					}
				}
			}
			switch c, err := mux.Open(t.Context(), g.transport, "http://n1", headerOf(g.bearer["root"])); {
			case err == nil:
				_, _ = c.Do(t.Context(), &mux.Operation{Method: "PUT", Target: "/key/a", Body: []byte("1")}, time.Time{})
				c.Abort()
			case !errors.Is(err, mux.ErrNotStarted):
				t.Fatal(err)
			}
			if got := g.proposed() - before; got > 0 {
				t.Errorf("%v: %d commands were proposed", why, got)
			}
		})
	}
}

// A request that makes the node catch up is checked against the updated rules.
func TestRevocationLearnedDuringRequest(t *testing.T) {
	for _, request := range []string{
		"GET /users?consistency=linearizable", "GET /roles?consistency=strong", "GET /backup", "PUT /key/a", "DELETE /cluster/n2",
	} {
		runVirtual(t, false, func(t *testing.T, g *virtual) {
			token := g.addUser(t, "carl", access.Root)
			g.outdated.Store(&node.ErrNotCaughtUp)
			g.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
				if g.outdated.Swap(nil) != nil {
					g.change(t, command.RevokeTokens(token))
				}
				return 0, nil
			}
			verb, target, _ := strings.Cut(request, " ")
			if w := send(g.handler, verb, target, g.bearer["carl"], ""); w.Code != http.StatusUnauthorized {
				t.Errorf("%s: got %d, want 401", request, w.Code)
			}
		})
	}
}

// A stale read of a revision that the node lacks makes it catch up after the first check.
func TestRevocationLearnedDuringReadOfThePast(t *testing.T) {
	for _, target := range []string{"/key/a?at_revision=99", "/keys?prefix=a&at_revision=99", "/history?key=a&until_revision=99", "/diff?key=a&since_revision=1&until_revision=99"} {
		runVirtual(t, false, func(t *testing.T, g *virtual) {
			token := g.addUser(t, "carl", "a")
			g.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
				if o.Consistency == node.ReadLinearizable && token != 0 {
					g.change(t, command.RevokeTokens(token))
					g.change(t, command.Write(command.Put([]byte("a"), []byte("secret"))))
					token = 0
				}
				return 0, nil
			}
			if w := send(g.handler, "GET", target+"&consistency=stale", g.bearer["carl"], ""); w.Code != http.StatusUnauthorized {
				t.Errorf("%s: got %d %s, want 401", target, w.Code, w.Body)
			}
		})
	}
}

// A node that leads before it has applied its log may not know yet that access is enforced.
func TestNewLeaderLearnsThatAccessIsEnforced(t *testing.T) {
	runVirtual(t, false, func(t *testing.T, g *virtual) {
		g.change(t, command.Enforce(false))
		g.outdated.Store(&node.ErrNotCaughtUp)
		g.barrier = func(context.Context, node.ReadOptions) (time.Duration, error) {
			g.change(t, command.Enforce(true))
			return 0, nil
		}
		if w := send(g.handler, "PUT", "/key/a", "", "1"); w.Code != http.StatusUnauthorized {
			t.Errorf("an anonymous write: got %d %s, want 401", w.Code, w.Body)
		}
	})
}

// Open requests cost nothing while the rules stay the same.
func TestIdleCallsAreNotRechecked(t *testing.T) {
	runVirtual(t, false, func(t *testing.T, g *virtual) {
		var checks atomic.Int64
		c := callerOf(g.handler, &http.Request{Header: headerOf(g.bearer["anna"])})
		defer c.AfterRevoked(func(*access.User) error { checks.Add(1); return nil }, func(error) {})()
		time.Sleep(time.Second)
		before := checks.Load()
		g.change(t, command.Write(command.Put([]byte("a"), nil)))
		time.Sleep(time.Minute)
		if got := checks.Load() - before; got != 0 {
			t.Errorf("got %d checks in a minute, want none", got)
		}
	})
}
