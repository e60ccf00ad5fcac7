package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// A follower may accept a login for a moment after the change of the password has revoked it.
func TestChangeOfOwnPasswordKeepsLogin(t *testing.T) {
	node := serveWithAdmins(t, "root")
	callEtcd(t, node, "enable", "{}")
	var lags atomic.Bool
	follower := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && r.URL.Path == "/login" && lags.Load() {
			w.Header().Set(api.HeaderNode, "follower")
			_, _ = io.WriteString(w, `{"name":"root","enforced":true,"roles":["root"]}`)
			return
		}
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTPAddr}).ServeHTTP(w, r)
	}))
	defer follower.Close()
	login := " -login '" + filepath.Join(t.TempDir(), "login") + "'"
	play(t, node, step{"login -user root " + follower.URL + login + " <<< secret", "as root"})

	lags.Store(true)
	play(t, node, step{"user passwd -endpoints " + follower.URL + login + " <<< another-secret", "changed the password"})
	lags.Store(false)
	play(t, node, step{"put a 1 -endpoints " + follower.URL + login, "^revision"})
}
