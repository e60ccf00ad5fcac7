package httpapi

import (
	"encoding/base64"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
	"github.com/forkbikash/keyval/core/node"
)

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
	h, w := New(newFake("n1"), Options{}), httptest.NewRecorder()
	defer h.Close()
	fields := mux.FieldsOf(http.Header{"Set-Cookie": {"keyval-c1=token"}})
	h.passBack(newAnswer(w), node.Peer{ID: "n2"}, &mux.Result{Status: http.StatusOK, Fields: fields})
	if got := w.Header()["Set-Cookie"]; got != nil {
		t.Errorf("got the cookies %q, want none", got)
	}
}
