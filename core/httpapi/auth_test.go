package httpapi

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/access"
	"github.com/forkbikash/keyval/core/command"
	"github.com/forkbikash/keyval/core/command/commandpb"
	"github.com/forkbikash/keyval/core/credentials"
	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/node"
	"github.com/forkbikash/keyval/core/service"
)

func basic(name, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

// setPassword gives anna a password with a cheap hash.
func (s *secured) setPassword(t testing.TB, password string) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s.change(t, command.SetPassword("anna", string(hash)))
}

func TestAuthentication(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "pass:wörd")
	token := strings.TrimPrefix(s.bearer["anna"], "Authorization: Bearer ")
	for name, c := range map[string]struct {
		headers string
		status  int
		says    string
	}{
		"a token":                {s.bearer["anna"], 200, ""},
		"in lower case":          {"Authorization: bearer " + token, 200, ""},
		"a password":             {basic("anna", "pass:wörd"), 200, ""},
		"a cookie":               {sealedCookie(token), 200, ""},
		"nothing":                {"", 401, "keyval login"},
		"the script of a page":   {"Sec-Fetch-Dest: empty", 401, "keyval login"},
		"another cookie":         {"Cookie: a=" + token, 401, "keyval login"},
		"a wrong token":          {s.bearer["anna"] + "x", 401, "is wrong"},
		"a wrong cookie":         {sealedCookie("x"), 401, "is wrong"},
		"a wrong password":       {basic("anna", "password"), 401, "is wrong"},
		"nobody's name":          {basic("carl", "pass:wörd"), 401, "is wrong"},
		"no colon":               {"Authorization: Basic YW5uYQ==", 401, "name:password"},
		"no base64":              {"Authorization: Basic anna:password", 401, "base64"},
		"another scheme":         {"Authorization: Digest a=1", 401, "must be Bearer or Basic"},
		"a wrong token first":    {"Authorization: Bearer x\n" + sealedCookie(token), 401, "is wrong"},
		"somebody else's name":   {s.bearer["ben"] + "\nKeyval-User: 2", 403, "reserved for cluster nodes"},
		"nobody's, as a node":    {"Keyval-User: 0", 403, "reserved for cluster nodes"},
		"what nodes send":        {s.bearer["anna"] + "\nKeyval-Forwarded-By: n2", 403, "reserved for cluster nodes"},
		"a join token elsewhere": {"Authorization: Bearer " + s.joinToken(t), 401, "join token"},
	} {
		resp, body := askAs(t, s.atLeader, "GET", "/key/a", c.headers, "")
		if resp.StatusCode != c.status || !strings.Contains(body, c.says) {
			t.Errorf("%s: got %d %s, want %d with %q", name, resp.StatusCode, body, c.status, c.says)
		}
		if challenge := strings.Join(resp.Header["Www-Authenticate"], ""); (c.status == 401) != strings.Contains(challenge, "Bearer") {
			t.Errorf("%s: WWW-Authenticate is %q", name, challenge)
		} else if byItself := strings.Contains(challenge, "Basic"); byItself != (c.status == 401 && !strings.Contains(c.headers, "Sec-Fetch")) {
			t.Errorf("%s: with %q a browser asks for a password by itself: %v", name, challenge, byItself)
		}
		if c.status != 200 && strings.Contains(body, token) {
			t.Errorf("%s: the answer repeats a secret", name)
		}
	}
}

func (s *secured) joinToken(t testing.TB) string {
	secret, hash := credentials.NewSecret()
	root, _ := s.Access().User("root")
	return credentials.FormatToken(s.change(t, command.AddToken(&commandpb.Token{User: root.ID(), Kind: commandpb.Token_KIND_JOIN, SecretHash: hash})).ID, secret)
}

// A user who may not read a key does not learn whether it exists.
func TestRefusalsRevealNothing(t *testing.T) {
	s := newSecured(t)
	for _, method := range []string{"GET", "DELETE"} {
		_, there := askAs(t, s.atLeader, method, "/key/b", s.bearer["anna"], "")
		_, missing := askAs(t, s.atLeader, method, "/key/c", s.bearer["anna"], "")
		if strings.ReplaceAll(there, "b", "c") != strings.ReplaceAll(missing, "b", "c") || !strings.Contains(there, `the key \"b\"`) {
			t.Errorf("%s: %s %s", method, there, missing)
		}
	}
}

func TestUnauthorizedNamesLogin(t *testing.T) {
	s := newSecured(t)
	h := newHandler(s.stateNode, testOptions{})
	defer h.stop()
	for _, tt := range []struct{ scheme, host, want string }{
		{"https", "node0:11000", "keyval login https://node0:11000,"},
		{"https", "$(reboot)", "keyval login URL,"},
		{"http", "node0:11000", "keyval login URL,"},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, tt.scheme+"://node/key/a", nil)
		r.Host = tt.host
		if h.ServeHTTP(w, r); w.Code != http.StatusUnauthorized || !strings.Contains(w.Body.String(), tt.want) {
			t.Errorf("%+v: got %d %s", tt, w.Code, w.Body)
		}
	}
}

func TestPasswordGuessesAreThrottled(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "right")
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(s.stateNode, testOptions{Credentials: credentials.NewChecker(credentials.Config{Rules: s.Access})})
		defer h.stop()
		try := func(password string) *httptest.ResponseRecorder {
			return send(h, "GET", "/login", basic("anna", password), "")
		}
		watch := httptest.NewRequest(http.MethodGet, "/watch", nil)
		watch.SetBasicAuth("anna", "right")
		open := callerOf(h, watch)
		if _, err := open.User(t.Context()); err != nil || try("right").Code != http.StatusOK {
			t.Fatalf("the correct password is refused: %v", err)
		}
		var guessing sync.WaitGroup
		defer guessing.Wait()
		for i := range 11 { // five are checked, and six fill the queue
			guessing.Go(func() { try(fmt.Sprint("guess", i)) })
			synctest.Wait()
		}
		w := try("right") // the cache must not distinguish it from a guess
		wantProblem(t, w.Code, w.Header(), w.Body.String(), 429, api.CodeTooManyAttempts)
		if w.Header().Get("Retry-After") == "" {
			t.Error("Retry-After is missing")
		}
		open.AfterRevoked(access.NeedsUser.Check, func(why error) { t.Errorf("an open watch ends with %v", why) })()
		time.Sleep(4 * time.Second)
		if w := try("right"); w.Code != http.StatusOK {
			t.Errorf("after Retry-After the correct password gets %d %s", w.Code, w.Body)
		}
	})
}

// A client certificate identifies the user if there are no other credentials.
func TestCertificateUser(t *testing.T) {
	s := newSecured(t)
	o := s.options(s.stateNode)
	o.CertificateUser = func(r *http.Request) (string, bool) {
		return r.Header.Get("Name"), r.Header["Name"] != nil && r.Header["Untrusted"] == nil
	}
	h := newHandler(s.stateNode, o)
	defer h.stop()
	for headers, status := range map[string]int{
		"Name: anna": 200, "Name: ben": 403, "Name: carl": 401, "": 401, "Name: anna\n" + s.bearer["ben"]: 403,
		"Name: anna\nUntrusted: yes": 401,
	} {
		if w := send(h, "GET", "/key/a", headers, ""); w.Code != status {
			t.Errorf("%s: got %d %s, want %d", headers, w.Code, w.Body, status)
		}
	}
}

// A stream that was opened with a right, or before access was enforced, loses access with that
// right.
func TestStreamLosesRights(t *testing.T) {
	for name, lose := range map[string]func(s *secured, token uint64) *commandpb.Command{
		"the role":  func(*secured, uint64) *commandpb.Command { return command.RevokeRole("carl", "a") },
		"the token": func(_ *secured, token uint64) *commandpb.Command { return command.RevokeTokens(token) },
		"the user":  func(*secured, uint64) *commandpb.Command { return command.DeleteUser("carl") },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			token := s.addUser(t, "carl", "a")
			c, err := mux.Open(t.Context(), &http.Transport{}, s.atLeader.URL, headerOf(s.bearer["carl"]))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Abort()
			put := mux.Operation{Method: "PUT", Target: "/key/a", Body: []byte("1")}
			read := mux.Operation{Method: "GET", Target: "/key/a", Fields: mux.Fields(nil).With("Accept", api.TypeBytes)}
			for _, want := range []bool{true, false} {
				for _, o := range []mux.Operation{put, read} {
					r, err := c.Do(t.Context(), &o, time.Time{})
					if !want && errors.Is(err, mux.ErrNotStarted) { // the stream has ended already
						continue
					}
					if err != nil || (r.Status == 200) != want {
						t.Errorf("%s: got %d %s, %v, want it served: %v", o.Method, r.Status, r.Body, err, want)
					}
				}
				if want {
					s.change(t, lose(s, token))
				}
			}
		})
	}
}

// A watch ends when its permission is revoked, and sends no later changes.
func TestWatchLosesRights(t *testing.T) {
	t.Run("lone", func(t *testing.T) { testWatchLosesRights(t, false) })
	t.Run("shared", func(t *testing.T) { testWatchLosesRights(t, true) })
}

func testWatchLosesRights(t *testing.T, shared bool) {
	for name, c := range map[string]struct {
		sends  string
		lose   *commandpb.Command
		status string // empty if it stays open
	}{
		"the role":               {"anna", command.RevokeRole("anna", "a"), `"status":403`},
		"the user":               {"anna", command.DeleteUser("anna"), `"status":401`},
		"when strangers may not": {"nobody", command.Enforce(true), `"status":401`},
		"but whoever is known":   {"anna", command.Enforce(true), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			if c.lose.GetChangeAccess().GetEnforce() != nil {
				s.change(t, command.Enforce(false))
			}
			fed := &fedSecured{s.stateNode, make(chan struct{})}
			server := serve(t, fed, s.options(s.stateNode))
			r, err := http.NewRequest(http.MethodGet, server.URL+"/watch?prefix=a", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header = headerOf(s.bearer[c.sends])
			transport := http.DefaultTransport
			if shared {
				streams := &sharing{RoundTripper: transport}
				defer streams.close()
				transport = streams
			}
			resp, err := transport.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close() //nolint:errcheck // it was only read
			s.change(t, c.lose)
			s.change(t, command.Write(command.Put([]byte("a"), []byte("secret"))))
			close(fed.news)
			lines := bufio.NewScanner(resp.Body)
			for lines.Scan() && !strings.Contains(lines.Text(), "secret") && !strings.Contains(lines.Text(), `"status":`) {
			}
			if text := lines.Text(); !strings.Contains(text, c.status) || strings.Contains(text, "secret") != (c.status == "") {
				t.Errorf("it ends with %q, want %q", text, c.status)
			}
		})
	}
}

// fedSecured signals one change.
type fedSecured struct {
	stateNode
	news chan struct{}
}

func (f *fedSecured) News() <-chan struct{} {
	select {
	case <-f.news:
		return nil
	default:
		return f.news
	}
}

// A follower that has not yet heard of a user, a right or that access is enforced catches up before
// it refuses a client.
func TestFollowerCatchesUpBeforeRefusing(t *testing.T) {
	for _, knowsUsers := range []bool{true, false} {
		for _, c := range []struct{ method, target string }{
			{"PUT", "/key/a"}, {"GET", "/key/a"}, {"GET", "/key/a?consistency=leader"}, {"GET", "/status"},
		} {
			s, behind := newSecured(t), newFake("n2")
			if knowsUsers {
				catchUp(behind.state, s.proposals)
			}
			s.addUser(t, "carl", "a")
			all := s.proposals
			behind.follow(at("n1", s.atLeader))
			behind.barrier = func(_ context.Context, o node.ReadOptions) (time.Duration, error) {
				if o.Consistency == node.ReadLinearizable {
					catchUp(behind.state, all)
				}
				return 0, nil
			}
			n := followingNode{stateNode{behind}}
			server := serve(t, n, s.options(n))
			resp, body := askAs(t, server, c.method, c.target, s.bearer["carl"], "")
			if resp.StatusCode != http.StatusOK && (knowsUsers || resp.StatusCode != http.StatusNotFound) {
				t.Errorf("%s %s, knows users: %v: got %d %s", c.method, c.target, knowsUsers, resp.StatusCode, body)
			}
		}
	}
}

func catchUp(state *fsm.State, commands []*commandpb.Command) {
	index, _ := state.Index()
	for _, c := range commands[min(int(index), len(commands)):] {
		index++
		state.ApplyEntry(entryOf(index, c), nil)
	}
}

func entryOf(index uint64, c *commandpb.Command) fsm.Entry {
	return fsm.Entry{Index: index, Term: 7, Version: command.Version, Commands: []*commandpb.Command{c}}
}

// A call is allowed for the named client and all before it.
var order = []string{"root", "anna", "ben", "nobody"}

// Every client makes every documented call in every way: directly, in a batch on a stream, and both
// through a follower.
func TestWhoMayMakeEachCall(t *testing.T) {
	t.Parallel()
	calls := []struct{ to, method, target, body string }{
		{"anna", "POST", "/key", `{"a":"1"}`},
		{"root", "POST", "/key", `{"a":"1","b":"1"}`},
		{"anna", "GET", "/key/a", ""},
		{"anna", "GET", "/key/a?consistency=leader", ""},
		{"anna", "GET", "/key/a?consistency=linearizable", ""},
		{"root", "GET", "/key/b", ""},
		{"root", "GET", "/key/b?consistency=leader", ""},
		{"root", "GET", "/key/nothing", ""},
		{"root", "GET", "/key/b?rev=1", ""},
		{"anna", "PUT", "/key/a", "1"},
		{"root", "PUT", "/key/b", "1"},
		{"anna", "DELETE", "/key/a2", ""},
		{"root", "DELETE", "/key/b2", ""},
		{"anna", "GET", "/keys?prefix=a", ""},
		{"anna", "GET", "/keys?prefix=a&count_only", ""},
		{"root", "GET", "/keys", ""},
		{"root", "GET", "/keys?from=a&to=c&count_only", ""},
		{"root", "GET", "/keys?keys_only&newest_before=9", ""},
		{"anna", "DELETE", "/keys?prefix=a3", ""},
		{"root", "DELETE", "/keys?from=a3&to=b3", ""},
		{"anna", "POST", "/txn", `{"success":[{"op":"get","key":"a"}]}`},
		{"root", "POST", "/txn", `{"compare":[{"key":"b","target":"exists","op":"=","value":true}],"success":[{"op":"get","key":"a"}]}`},
		{"root", "POST", "/txn", `{"success":[{"op":"get","key":"a"}],"failure":[{"op":"put","key":"b","value":"1"}]}`},
		{"ben", "GET", "/leases", ""},
		{"ben", "POST", "/leases", `{"ttl":60}`},
		{"ben", "GET", "/leases/99", ""},
		{"ben", "DELETE", "/leases/99", ""},
		{"ben", "POST", "/leases/99/keepalive", ""},
		{"ben", "POST", "/sessions", ""},
		{"ben", "DELETE", "/sessions/99", ""},
		{"ben", "POST", "/stream", ""},
		{"ben", "POST", "/watch", ""},
		{"anna", "GET", "/watch?prefix=a&since=0&wait=1ms", ""},
		{"root", "GET", "/watch?key=b&since=0&wait=1ms", ""},
		{"root", "GET", "/watch?prefix=&since=0&wait=1ms", ""},
		{"ben", "GET", "/settings", ""},
		{"anna", "PATCH", "/settings", `{"max_operations":256}`},
		{"ben", "GET", "/usage", ""},
		{"ben", "GET", "/quotas", ""},
		{"anna", "PUT", "/quotas?prefix=q", `{"max_keys":1}`},
		{"anna", "DELETE", "/quotas?prefix=none", ""},
		{"anna", "GET", "/history?key=a", ""},
		{"root", "GET", "/history", ""},
		{"anna", "GET", "/diff?prefix=a&since_revision=1", ""},
		{"root", "GET", "/diff?key=b&since_revision=1", ""},
		{"root", "GET", "/key/b?at_revision=1", ""},
		{"root", "GET", "/keys?from=a&to=c&at_revision=1", ""},
		{"anna", "POST", "/revert?prefix=a4", `{"to_revision":1}`},
		{"root", "POST", "/revert?key=b4", `{"to_revision":1}`},
		{"root", "POST", "/revert?key=b", `{"to_revision":1,"dry_run":true}`},
		{"anna", "DELETE", "/history?key=a4", ""},
		{"root", "DELETE", "/history?key=b4", ""},
		{"anna", "POST", "/compact", `{"revision":1}`},
		{"anna", "PUT", "/key/a?prev=true", "1"},
		{"root", "DELETE", "/keys?from=a3&to=b3&prev=true", ""},
		{"root", "POST", "/txn", `{"success":[{"op":"get_range","key":"a","to":"c"}]}`},
		{"root", "POST", "/txn", `{"failure":[{"op":"txn","txn":{"success":[{"op":"get","key":"b"}]}}]}`},
		{"ben", "GET", "/status", ""},
		{"ben", "GET", "/cluster", ""},
		{"ben", "GET", "/overview", ""},
		{"ben", "GET", "/timeline", ""},
		{"anna", "DELETE", "/cluster/n9", ""},
		{"anna", "PATCH", "/cluster/n9", `{"votes":false}`},
		{"anna", "POST", "/leader", `{"id":"n1"}`},
		{"anna", "POST", "/join", `{"id":"n9","addr":"h:1"}`},
		{"root", "GET", "/metrics", ""},
		{"root", "GET", "/diagnostics", ""},
		{"root", "GET", "/backup", ""},
		{"root", "GET", "/log", ""},
		{"root", "GET", "/log/base", ""},
		{"root", "POST", "/archives", `{"name":"a","keep_seconds":1}`},
		{"anna", "DELETE", "/archives?name=none", ""},
		{"root", "PUT", "/restore/1?offset=0", "part"},
		{"root", "POST", "/restore/1", `{"size":4}`},
		{"root", "DELETE", "/restore/1", ""},
		{"nobody", "GET", "/healthz", ""},
		{"nobody", "GET", "/readyz", ""},
		{"nobody", "GET", "/openapi.json", ""},
		{"ben", "GET", "/encryption", ""},
		{"root", "PUT", "/encryption", `{"goal":"require"}`},
		{"ben", "GET", "/access", ""},
		{"root", "PATCH", "/access", `{"enforced":true}`},
		{"root", "GET", "/users", ""},
		{"root", "POST", "/users", `{"name":"carl"}`},
		{"root", "GET", "/users/carl", ""},
		{"root", "DELETE", "/users/dora", ""},
		{"root", "PUT", "/users/carl/password", `{"password":""}`},
		{"root", "PUT", "/users/carl/roles/a", ""},
		{"root", "DELETE", "/users/carl/roles/a", ""},
		{"root", "GET", "/roles", ""},
		{"root", "POST", "/roles", `{"name":"c"}`},
		{"root", "GET", "/roles/c", ""},
		{"anna", "GET", "/roles/a", ""},
		{"root", "DELETE", "/roles/d", ""},
		{"root", "POST", "/roles/c/grant", `{"right":"backup"}`},
		{"root", "POST", "/roles/c/revoke", `{"right":"backup"}`},
		{"ben", "GET", "/tokens", ""},
		{"root", "GET", "/tokens?all", ""},
		{"root", "POST", "/tokens", `{"ttl":60}`}, // the others have API tokens
		{"root", "POST", "/tokens", `{"kind":"join"}`},
		{"root", "POST", "/tokens", `{"user":"carl"}`},
		{"ben", "DELETE", "/tokens/999", ""},
		{"ben", "GET", "/login", ""},
		{"nobody", "POST", "/login", `{}`},
		{"ben", "DELETE", "/login", ""},
	}
	h, missing := description(), map[string]bool{}
	for path, methods := range h.Paths {
		for method := range methods {
			missing[strings.ToUpper(method)+" "+path] = true
		}
	}
	for _, c := range calls {
		name, _, _ := h.find(c.method, c.target)
		delete(missing, name)
	}
	if len(missing) > 0 {
		t.Errorf("nothing here asks for %v", slices.Sorted(maps.Keys(missing)))
	}
	s := newSecured(t)
	for i, who := range order {
		t.Run(who, func(t *testing.T) {
			if who != "root" { // it goes first, and creates what the others request
				t.Parallel()
			}
			headers := s.bearer[who]
			var streams openStreams
			for _, c := range calls {
				allowed := i <= slices.Index(order, c.to)
				check := func(way string, status int, body string) {
					t.Helper()
					want := http.StatusForbidden
					if who == "nobody" {
						want = http.StatusUnauthorized
					}
					if refused := status == http.StatusForbidden || status == http.StatusUnauthorized; refused == allowed || refused && status != want || status >= 500 {
						t.Errorf("%s %s %s: got %d %s, want it allowed: %t", c.method, c.target, way, status, body, allowed)
					}
					checkDescribed(t, c.method, c.target, status)
				}
				resp, body := askAs(t, s.atLeader, c.method, c.target, headers, c.body)
				check("directly", resp.StatusCode, body)
				resp, body = askAs(t, s.elsewhere, c.method, c.target, headers, c.body)
				check("through a follower", resp.StatusCode, body)
				alone := strings.HasPrefix(c.target, pathStream) || strings.HasPrefix(c.target, pathWatch) || c.target == pathBackup || c.target == pathLogBase
				if alone || c.to == "nobody" { // it has no stream
					continue
				}
				for _, accept := range []string{api.TypeBytes, "*/*"} { // package opstream serves the first by itself
					o := mux.Operation{Method: c.method, Target: c.target, Body: []byte(c.body)}
					if c.method == http.MethodGet {
						o.Fields = o.Fields.With("Accept", accept)
					}
					status, body := streams.do(t, s.atLeader, headers, o)
					check("in a batch", status, body)
					status, body = streams.do(t, s.elsewhere, headers, o)
					check("in a batch through a follower", status, body)
				}
			}
		})
	}
}

// A method that the table of permissions lacks denies all clients. That must not first be noticed in a secured cluster.
func TestEachMethodHasARequirement(t *testing.T) {
	h := newHandler(newStateNode(), testOptions{})
	defer h.stop()
	methods := 0
	for path, res := range h.routes.named() {
		for _, verb := range []string{"GET", "PUT", "POST", "PATCH", "DELETE"} {
			serve, policy := res.method(verb)
			if serve != nil {
				methods++
			}
			if (serve != nil) != (policy != (service.Policy{})) {
				t.Errorf("%s %s: it has a handler: %v; it is in the table of permissions: %v", verb, path, serve != nil, policy != (service.Policy{}))
			}
		}
	}
	if methods < 50 {
		t.Errorf("only %d methods were looked at", methods)
	}
}
