package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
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
	"github.com/forkbikash/keyval/core/node"
)

// A login works as a token and as a cookie, at any node, until it is ended.
func TestLogin(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "secret")
	for name, at := range map[string]*httptest.Server{"at the leader": s.atLeader, "at a follower": s.elsewhere} {
		t.Run(name, func(t *testing.T) {
			resp, body := askAs(t, at, "POST", "/login", "", `{"name":"anna","password":"secret","ttl":60}`)
			var login api.Token
			if err := json.Unmarshal([]byte(body), &login); err != nil || resp.StatusCode != http.StatusOK || login.User != "anna" || login.Ends.Sub(login.Created) != time.Minute {
				t.Fatalf("got %d %s", resp.StatusCode, body)
			}
			sent := loginOf(t, resp)
			for _, headers := range []string{sent, "Authorization: Bearer " + login.Secret} {
				if _, body := askAs(t, s.elsewhere, "GET", "/login", headers, ""); body != `{"name":"anna","enforced":true,"roles":["a"],"rights":["members","settings"]}`+"\n" {
					t.Errorf("the logged-in user is %s", body)
				}
			}
			resp, body = askAs(t, at, "DELETE", "/login", sent, "")
			if resp.StatusCode != http.StatusOK || !strings.Contains(resp.Header.Get("Set-Cookie"), "Max-Age=0") {
				t.Errorf("the end: got %d %s %v", resp.StatusCode, body, resp.Header)
			}
			resp, body = askAs(t, at, "GET", "/key/a", sent, "")
			if wantProblem(t, resp.StatusCode, resp.Header, body, 401, api.CodeUnauthorized); !strings.Contains(resp.Header.Get("Set-Cookie"), "Max-Age=0") {
				t.Error("the browser is not told to forget the login")
			}
			resp, body = askAs(t, at, "POST", "/login", "", `{"name":"anna","password":"wrong"}`)
			wantProblem(t, resp.StatusCode, resp.Header, body, 401, api.CodeUnauthorized)
		})
	}
}

// A browser can store a user's existing token. Logging out forgets it without revoking it.
func TestLoginWithToken(t *testing.T) {
	s := newSecured(t)
	secret := strings.TrimPrefix(s.bearer["anna"], "Authorization: Bearer ")
	resp, body := askAs(t, s.elsewhere, "POST", "/login", "", `{"token":"`+secret+`","ttl":60}`)
	if resp.StatusCode != http.StatusOK || strings.Contains(body, secret) {
		t.Fatalf("got %d %s", resp.StatusCode, body)
	}
	sent := loginOf(t, resp)
	if resp, body := askAs(t, s.atLeader, "GET", "/key/a", sent, ""); resp.StatusCode != http.StatusOK {
		t.Errorf("with the cookie: got %d %s", resp.StatusCode, body)
	}
	resp, body = askAs(t, s.elsewhere, "DELETE", "/login", sent, "")
	if resp.StatusCode != http.StatusOK || !strings.Contains(resp.Header.Get("Set-Cookie"), "Max-Age=0") {
		t.Errorf("the end: got %d %s %v", resp.StatusCode, body, resp.Header)
	}
	if resp, body := askAs(t, s.atLeader, "GET", "/key/a", s.bearer["anna"], ""); resp.StatusCode != http.StatusOK {
		t.Errorf("the token is gone with the login: %d %s", resp.StatusCode, body)
	}
	for body, want := range map[string]int{
		`{"token":"` + secret + `x"}`: 401, `{"token":"1.x"}`: 401, `{"token":"` + secret + `","name":"anna"}`: 400, `{"token":""}`: 400, `{"name":"anna"}`: 400,
	} {
		if resp, text := askAs(t, s.elsewhere, "POST", "/login", "", body); resp.StatusCode != want || resp.Header.Get("Set-Cookie") != "" && want == 400 {
			t.Errorf("%s: got %d %s, want %d", body, resp.StatusCode, text, want)
		}
	}
}

func TestAPITokenCreatesNoToken(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "secret")
	create := func(path, by, body string) string {
		resp, text := askAs(t, s.atLeader, "POST", path, by, body)
		var made api.Token
		if err := json.Unmarshal([]byte(text), &made); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: got %d %s", body, resp.StatusCode, text)
		}
		return "Authorization: Bearer " + made.Secret
	}
	const login = `{"name":"anna","password":"secret","ttl":6000}`
	token, password := s.bearer["anna"], basic("anna", "secret")
	withToken := `{"token":"` + strings.TrimPrefix(token, "Authorization: Bearer ") + `","ttl":60}`
	resp, _ := askAs(t, s.elsewhere, "POST", "/login", "", withToken)
	for name, c := range map[string]struct {
		by, path, body string
		status         int
	}{
		"API token":             {token, "/tokens", `{}`, 403},
		"for its own user":      {token, "/tokens", `{"user":"anna"}`, 403},
		"join token":            {token, "/tokens", `{"kind":"join"}`, 403},
		"shorter than its own":  {create("/tokens", password, `{"ttl":3000}`), "/tokens", `{"ttl":60}`, 403},
		"from a cookie":         {loginOf(t, resp), "/tokens", `{}`, 403},
		"login with the token":  {token, "/login", withToken, 200},
		"login with a password": {token, "/login", login, 200},
		"by a login":            {create("/login", "", login), "/tokens", `{}`, 200},
		"by a password":         {password, "/tokens", `{"kind":"join"}`, 200},
		"by root":               {create("/tokens", s.bearer["root"], `{"ttl":3000}`), "/tokens", `{}`, 200},
	} {
		for _, at := range []*httptest.Server{s.atLeader, s.elsewhere} {
			resp, body := askAs(t, at, "POST", c.path, c.by, c.body)
			if resp.StatusCode != c.status || c.status == 403 && !strings.Contains(body, "an API token cannot create tokens") {
				t.Errorf("%s: got %d %s, want %d", name, resp.StatusCode, body, c.status)
			}
		}
	}
}

// Unauthenticated clients can use no more of a node's memory than a login needs.
func TestLoginBodyIsLimited(t *testing.T) {
	s := newSecured(t)
	resp, body := askAs(t, s.atLeader, "POST", "/login", "", `{"name":"anna","password":"`+strings.Repeat("x", maxLogin)+`"}`)
	wantProblem(t, resp.StatusCode, resp.Header, body, 413, api.CodeBodyTooLarge)
	resp, body = askAs(t, s.atLeader, "POST", "/login", "", `{"name":"anna","password":"`+strings.Repeat(`\u0061`, 4096)+`"}`)
	wantProblem(t, resp.StatusCode, resp.Header, body, 401, api.CodeUnauthorized)
}

// Users can change their own password if they know it, and root can change any.
func TestPasswordChanges(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "first")
	for _, c := range []struct {
		who, name, body string
		status          int
	}{
		{"anna", "anna", `{"password":"second"}`, 403},
		{"anna", "anna", `{"password":"second","current":"wrong"}`, 403},
		{"anna", "anna", `{"password":"","current":"first"}`, 400},
		{"anna", "anna", `{"password":"second","current":"first"}`, 200},
		{"anna", "ben", `{"password":"second","current":"second"}`, 403},
		{"root", "anna", `{"password":"third"}`, 200},
		{"root", "carl", `{"password":"third"}`, 404},
	} {
		resp, body := askAs(t, s.elsewhere, "PUT", "/users/"+c.name+"/password", s.bearer[c.who], c.body)
		if resp.StatusCode != c.status {
			t.Errorf("%s by %s of %s: got %d %s", c.body, c.who, c.name, resp.StatusCode, body)
		}
	}
	if resp, body := askAs(t, s.atLeader, "GET", "/key/a", basic("anna", "third"), ""); resp.StatusCode != http.StatusOK {
		t.Errorf("with the last password: got %d %s", resp.StatusCode, body)
	}
}

// A user can be created with a password hash from etcd.
func TestPasswordHash(t *testing.T) {
	s := newSecured(t)
	hash, err := bcrypt.GenerateFromPassword([]byte("from etcd"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for body, status := range map[string]int{
		fmt.Sprintf(`{"name":"carl","password_hash":%q,"roles":["a"]}`, hash):  200,
		fmt.Sprintf(`{"name":"dora","password_hash":%q,"password":"x"}`, hash): 400,
		`{"name":"dora","password_hash":"from etcd"}`:                          400,
	} {
		if resp, got := askAs(t, s.elsewhere, "POST", "/users", s.bearer["root"], body); resp.StatusCode != status {
			t.Errorf("%s: got %d %s, want %d", body, resp.StatusCode, got, status)
		}
	}
	for who, status := range map[string]int{"anna": 403, "root": 200} { // who has the role
		if resp, got := askAs(t, s.elsewhere, "PUT", "/users/anna/password", s.bearer[who], fmt.Sprintf(`{"password_hash":%q}`, hash)); resp.StatusCode != status {
			t.Errorf("by %s: got %d %s, want %d", who, resp.StatusCode, got, status)
		}
	}
	for _, name := range []string{"anna", "carl"} {
		if resp, body := askAs(t, s.atLeader, "GET", "/key/a", basic(name, "from etcd"), ""); resp.StatusCode != http.StatusOK {
			t.Errorf("with the password, %s got %d %s", name, resp.StatusCode, body)
		}
	}
}

// The holder of a node's key can reset root's password at any node, but gets no other user rights.
func TestNodeResetsLostPassword(t *testing.T) {
	s := newSecured(t)
	asNode := &http.Client{Transport: &http.Transport{DialContext: s.nodes.dial}}
	defer asNode.CloseIdleConnections()
	for i, at := range []*httptest.Server{s.atLeader, s.elsewhere} {
		for path, allowed := range map[string]bool{"/users/root/password": true, "/users/root/roles/a": false} {
			r, err := http.NewRequest(http.MethodPut, at.URL+path, strings.NewReader(fmt.Sprintf(`{"password":"new%d"}`, i)))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := asNode.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			if _ = resp.Body.Close(); (resp.StatusCode == http.StatusOK) != allowed {
				t.Errorf("a node's PUT %s gives %d, and is allowed: %v", path, resp.StatusCode, allowed)
			}
		}
		if resp, body := askAs(t, s.atLeader, "GET", "/key/a", basic("root", fmt.Sprint("new", i)), ""); resp.StatusCode != http.StatusOK {
			t.Errorf("with the new password: got %d %s", resp.StatusCode, body)
		}
	}
}

// Neither errors nor proposed commands contain a password.
func TestPasswordsStaySecret(t *testing.T) {
	s := newSecured(t)
	const password = "12345678"
	for target, body := range map[string]string{
		"POST /users":                 `{"name":"carl","password":"12345678"}`,
		"POST /users ":                `{"name":"carl","password":12345678}`,
		"POST /users  ":               `{"name":"carl","password":"1"12345678}`,
		"POST /login":                 `{"name":"carl","password":[12345678]}`,
		"POST /login ":                `{"name":"anna","password":"12345678"}`,
		"PUT /users/anna/password":    `{"password":"12345678","current":"x"}`,
		"PUT /users/anna/password ":   `{"password":"a","passwort":"12345678"}`,
		"PUT /users/nobody/password ": `{"password":"12345678"}`,
		"POST /users   ":              `12345678`,
		"PUT /users/anna/password  ":  `{12345678:"a"}`,
		"PUT /users/anna/password   ": `{"password":trus12345678}`,
	} {
		method, path, _ := strings.Cut(strings.TrimSpace(target), " ")
		if _, answer := askAs(t, s.atLeader, method, path, s.bearer["root"], body); strings.Contains(answer, password) {
			t.Errorf("%s with %s: %s", target, body, answer)
		}
	}
	for _, c := range s.proposals {
		if strings.Contains(c.String(), password) {
			t.Errorf("the log has %v", c)
		}
	}
}

// Access can be enforced only if nodes authenticate each other and a user could undo it.
func TestEnablingAccessControl(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(s *secured, o *testOptions)
		code    string
	}{
		"without certificates of nodes": {func(_ *secured, o *testOptions) { o.PeerNode = nil }, api.CodeNotSecured},
		"without passwords":             {func(_ *secured, o *testOptions) { o.Credentials = nil }, api.CodeNotSecured},
		"with a root who has no way in": {func(s *secured, _ *testOptions) {
			s.change(t, command.RevokeTokens(s.Access().Tokens()[0].GetId()))
		}, api.CodeNoRoot},
		"without root": {func(s *secured, _ *testOptions) { s.change(t, command.DeleteUser("root")) }, api.CodeNoRoot},
		"as it is":     {func(*secured, *testOptions) {}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSecured(t)
			s.change(t, command.Enforce(false))
			o := s.options(s.stateNode)
			c.prepare(s, &o)
			h := newHandler(s.stateNode, o)
			defer h.stop()
			w := call(h, "PATCH", "/access", `{"enforced":true}`)
			if c.code != "" {
				wantProblem(t, w.Code, w.Header(), w.Body.String(), 409, c.code)
			} else if w.Code != 200 {
				t.Errorf("got %d %s", w.Code, w.Body)
			}
			if s.Access().Enforced() != (c.code == "") {
				t.Errorf("access is enforced: %v", s.Access().Enforced())
			}
		})
	}
}

// Each error of core/access has its own status and code.
func TestRefusedChanges(t *testing.T) {
	s := newSecured(t)
	for _, c := range []struct {
		method, target, body string
		status               int
		code                 string
	}{
		{"POST", "/users", `{"name":"root "}`, 400, api.CodeInvalidName},
		{"POST", "/users", `{"name":"anna"}`, 409, api.CodeUserExists},
		{"POST", "/users", `{"name":"carl","roles":["nothing"]}`, 404, api.CodeRoleNotFound},
		{"POST", "/users", `{"nome":"carl"}`, 400, api.CodeUnknownField},
		{"POST", "/users", ``, 400, api.CodeMalformedJSON},
		{"POST", "/users", `[]`, 400, api.CodeInvalidType},
		{"GET", "/users/carl", ``, 404, api.CodeUserNotFound},
		{"DELETE", "/users/carl", ``, 404, api.CodeUserNotFound},
		{"DELETE", "/users/root", ``, 409, api.CodeNoRoot},
		{"PUT", "/users/anna/roles/none", ``, 404, api.CodeRoleNotFound},
		{"POST", "/roles", `{"name":"a"}`, 409, api.CodeRoleExists},
		{"POST", "/roles", `{"name":"b","rights":["everything"]}`, 400, api.CodeInvalidPermission},
		{"POST", "/roles", `{"name":"b","permissions":[{"access":"all","key":"a"}]}`, 400, api.CodeInvalidPermission},
		{"POST", "/roles/root/grant", `{"right":"backup"}`, 409, api.CodeRootRole},
		{"POST", "/roles/a/grant", `{}`, 400, api.CodeMissingField},
		{"POST", "/roles/a/revoke", `{"right":"backup"}`, 404, api.CodePermissionNotFound},
		{"POST", "/tokens", `{"kind":"login"}`, 400, api.CodeInvalidParameter},
		{"POST", "/tokens", `{"ttl":99999999999}`, 400, api.CodeInvalidTTL},
		{"POST", "/tokens", `{"user":"carl"}`, 404, api.CodeUserNotFound},
		{"DELETE", "/tokens/a", ``, 404, api.CodeTokenNotFound},
		{"DELETE", "/tokens/999", ``, 404, api.CodeTokenNotFound},
		{"PATCH", "/access", `{}`, 400, api.CodeMissingField},
		{"DELETE", "/login", ``, 400, api.CodeNoLogin},
		{"GET", "/users//roles/a", ``, 404, api.CodeNotFound},
		{"GET", "/users/", ``, 404, api.CodeNotFound},
	} {
		resp, body := askAs(t, s.elsewhere, c.method, c.target, s.bearer["root"], c.body)
		if p := wantProblem(t, resp.StatusCode, resp.Header, body, c.status, c.code); t.Failed() {
			t.Fatalf("%s %s %s: %s", c.method, c.target, c.body, p.Detail)
		}
	}
}

// Names of users and roles are any text.
func TestNamesInPaths(t *testing.T) {
	s := newSecured(t)
	const name = "team%2F%C3%85sa%20%2B%3F"
	for _, c := range []struct{ method, target, body string }{
		{"POST", "/users", `{"name":"team/Åsa +?"}`},
		{"POST", "/roles", `{"name":"team/Åsa +?"}`},
		{"PUT", "/users/" + name + "/roles/" + name, ""},
		{"GET", "/roles/" + name, ""},
		{"GET", "/users/" + name, ""},
	} {
		resp, body := askAs(t, s.elsewhere, c.method, c.target, s.bearer["root"], c.body)
		if resp.StatusCode != http.StatusOK || !strings.Contains(body, `"name":"team/Åsa +?"`) {
			t.Errorf("%s %s: got %d %s", c.method, c.target, resp.StatusCode, body)
		}
	}
	if u, found := s.Access().User("team/Åsa +?"); !found || len(u.Roles()) != 1 {
		t.Error("the user does not have the role")
	}
}

// Users see their own leases and unowned ones, with only the keys that they may read.
func TestLeasesOfOtherUsersAreHidden(t *testing.T) {
	s := newSecured(t)
	anna, _ := s.Access().User("anna")
	annas := s.change(t, command.As(command.GrantLease(time.Minute), anna.ID())).ID
	anybodys := s.change(t, command.GrantLease(time.Minute)).ID
	s.change(t, command.Write(command.PutLeased([]byte("a"), nil, annas), command.PutLeased([]byte("b"), nil, annas)))
	converted := s.change(t, command.GrantLease(time.Minute)).ID
	s.change(t, command.Write(command.PutLeased([]byte("secret"), nil, converted)))
	for who, want := range map[string]string{"anna": formatLease(annas), "ben": ""} {
		_, body := askAs(t, s.atLeader, "GET", "/leases", s.bearer[who], "")
		if who == "anna" && strings.Contains(body, `"id":"`+formatLease(converted)+`"`) {
			t.Errorf("anna sees an unowned lease whose key she may not read: %s", body)
		}
		if !strings.Contains(body, `"id":"`+formatLease(anybodys)+`"`) || strings.Contains(body, `"id":"`+formatLease(annas)+`"`) != (want != "") {
			t.Errorf("%s sees %s", who, body)
		}
	}
	if resp, body := askAs(t, s.atLeader, "GET", "/leases/"+formatLease(annas), s.bearer["ben"], ""); resp.StatusCode != http.StatusForbidden {
		t.Errorf("ben sees %s", body)
	}
	if _, body := askAs(t, s.atLeader, "GET", "/leases/"+formatLease(annas), s.bearer["anna"], ""); !strings.Contains(body, `"key":"a"`) || strings.Contains(body, `"key":"b"`) {
		t.Errorf("anna sees %s", body)
	}
}

// A follower reports token use to the leader, and retries on failure.
func TestTokenUseIsRecorded(t *testing.T) {
	t.Parallel()
	s := newSecured(t)
	if resp, body := askAs(t, s.elsewhere, "GET", "/key/a", s.bearer["anna"], ""); resp.StatusCode != http.StatusOK {
		t.Fatal(body)
	}
	anna, _ := s.Access().User("anna")
	used := func() bool {
		for _, token := range s.Access().Tokens() {
			if token.GetUser() == anna.ID() && token.GetUsedMs() > 0 {
				return true
			}
		}
		return false
	}
	for began := time.Now(); !used(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the log does not have it")
		}
	}
}

func TestTokenUsesWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStateNode()
		leader := n.leader
		n.follow(nil)
		root := n.state.ApplyEntry(entryOf(1, command.AddUser(&commandpb.User{Name: "root", Roles: []string{access.Root}})), nil)[0].ID
		n.state.ApplyEntry(entryOf(2, command.AddToken(&commandpb.Token{User: root, Kind: commandpb.Token_KIND_PROGRAM, SecretHash: []byte("x")})), nil)
		n.proposals = make([]*commandpb.Command, 2)
		checker := credentials.NewChecker(credentials.Config{Rules: n.Access})
		h := newHandler(n, testOptions{Credentials: checker})
		defer h.stop()
		at := time.Now()
		checker.Used(2, at)
		time.Sleep(time.Minute)
		if n.Access().Tokens()[0].GetUsedMs() != 0 {
			t.Error("it was noted without a leader")
		}
		n.follow(leader)
		time.Sleep(10 * time.Second) // until it is retried
		if got := n.Access().Tokens()[0].GetUsedMs(); got != at.UnixMilli() {
			t.Errorf("got %d, want %d", got, at.UnixMilli())
		}
	})
}

// loginOf returns the header lines that the web page sends after a login with a ttl of 60.
func loginOf(t *testing.T, resp *http.Response) string {
	t.Helper()
	set := resp.Header["Set-Cookie"]
	if len(set) != 1 || !strings.HasSuffix(set[0], "; Path=/; Max-Age=60; HttpOnly; SameSite=Strict") {
		t.Fatalf("got the cookies %q", set)
	}
	cookie, _, _ := strings.Cut(set[0], ";")
	return "Cookie: " + cookie + "\n" + api.HeaderLoginKey + ": " + resp.Header.Get(api.HeaderLoginKey)
}

// sealedCookie returns the header lines of a login with any token, among other cookies.
func sealedCookie(token string) string {
	key, encode := make([]byte, loginKeySize), base64.RawURLEncoding.EncodeToString
	sealed := loginCipher(key).Seal(nil, nil, []byte(token), nil)
	return "Cookie: other=1; keyval-a=AAAA; keyval-a=" + encode(sealed) + "\n" + api.HeaderLoginKey + ": " + encode(key)
}

func TestCookieAloneIsNotEnough(t *testing.T) {
	s := newSecured(t)
	s.setPassword(t, "secret")
	logIn := func(at *httptest.Server, body string) (cookie, key string) {
		resp, _ := askAs(t, at, "POST", "/login", "", body)
		cookie, key, _ = strings.Cut(loginOf(t, resp), "\n")
		return cookie, key
	}
	const byPassword = `{"name":"anna","password":"secret","ttl":60}`
	byToken := `{"token":"` + strings.TrimPrefix(s.bearer["anna"], "Authorization: Bearer ") + `","ttl":60}`
	_, otherKey := logIn(s.atLeader, byPassword)
	for _, body := range []string{byPassword, byToken} {
		for _, at := range []*httptest.Server{s.atLeader, s.elsewhere} {
			cookie, key := logIn(at, body)
			_, value, _ := strings.Cut(cookie, "=")
			for name, headers := range map[string]string{
				"the cookie":            cookie,
				"the key":               key,
				"the cookie as a token": "Authorization: Bearer " + value,
				"another login's key":   cookie + "\n" + otherKey,
				"a short key":           cookie + "\n" + api.HeaderLoginKey + ": AAAA",
				"a malformed key":       cookie + "\n" + api.HeaderLoginKey + ": ?",
				"a damaged cookie":      cookie + "AAAA\n" + key,
			} {
				for _, call := range [][2]string{{"GET", "/key/a"}, {"DELETE", "/login"}} {
					resp, text := askAs(t, at, call[0], call[1], headers, "")
					if resp.StatusCode != http.StatusUnauthorized || resp.Header["Set-Cookie"] != nil {
						t.Errorf("%s with %s: got %d and the cookies %q, want 401 and none", call, name, resp.StatusCode, resp.Header["Set-Cookie"])
					}
					if got, want := strings.Contains(text, api.HeaderLoginKey), headers == cookie; got != want {
						t.Errorf("%s with %s: the error names the header: %v, want %v", call, name, got, want)
					}
				}
			}
			for _, at := range []*httptest.Server{s.atLeader, s.elsewhere} {
				if resp, text := askAs(t, at, "PUT", "/key/a", cookie+"\n"+key, "1"); resp.StatusCode != http.StatusOK {
					t.Errorf("with both parts: got %d %s, want 200", resp.StatusCode, text)
				}
			}
		}
	}
}

// Cookie names are valid for any id, and differ wherever a browser keeps another key.
func TestCookieNames(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range []struct{ cluster, node, host string }{
		{"c1", "n1", "a:1"},
		{"c1", "n1", "a:2"},
		{"c1", "n2", "a:1"},
		{"127.0.0.1:12000-ABC", "n1", "a:1"},
		{`å "(;=`, "::1:12000", "[::1]:1"},
	} {
		h, w := &Handler{clusterID: c.cluster, node: newFake(c.node)}, httptest.NewRecorder()
		h.setLoginCookie(w, &http.Request{Host: c.host}, "token", 60)
		cookie, err := http.ParseSetCookie(w.Header().Get("Set-Cookie"))
		if err != nil || seen[cookie.Name] {
			t.Fatalf("%+v: got %v, %v, want a cookie with a new name", c, cookie, err)
		}
		seen[cookie.Name] = true
	}
}

// During an upgrade, an older leader answers a forwarded login with the token in a cookie.
func TestCookiesOfTheLeaderAreDropped(t *testing.T) {
	h, w := newHandler(newFake("n1"), testOptions{}), httptest.NewRecorder()
	defer h.stop()
	fields := mux.FieldsOf(http.Header{"Set-Cookie": {"keyval-c1=token"}})
	(&response{ResponseWriter: w, from: &h.sender}).relayResponse(node.Peer{ID: "n2"}, &mux.Result{Status: http.StatusOK, Fields: fields})
	if got := w.Header()["Set-Cookie"]; got != nil {
		t.Errorf("got the cookies %q, want none", got)
	}
}
