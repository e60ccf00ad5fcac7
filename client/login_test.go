package client_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api/pinned"
	"github.com/forkbikash/keyval/client/internal/fake"
)

// A program can reuse the login of the command line.
func TestReadLogin(t *testing.T) {
	asked := ""
	store := fake.New()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked = r.Header.Get("Authorization")
		store.ServeHTTP(w, r)
	}))
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	s.StartTLS()
	defer s.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	file := filepath.Join(t.TempDir(), "login.json")
	t.Setenv(client.LoginVariable, file)
	writeLogins(t, file, 0o600, client.Login{Endpoints: []string{s.URL}, CA: ca, User: "ann", Token: "kv_1_geheim"}, client.Login{User: "bob"})

	l, err := client.ReadLogin("")
	if err != nil {
		t.Fatal(err)
	}
	c, err := l.New(client.Options{Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Put(t.Context(), "k", nil); err != nil || asked != "Bearer kv_1_geheim" {
		t.Errorf("got %v, and the node was shown %q", err, asked)
	}
	if text := fmt.Sprintf("%v %+v %#v %s", l, l, l, &l); strings.Contains(text, "geheim") {
		t.Errorf("a login prints its token: %s", text)
	}

	// The cluster's own CA is recognized by its fingerprint, even if only the token has it.
	authority := pinned.Fingerprint(s.Certificate())
	l.CA, l.Authority, l.Endpoints = "", authority, []string{strings.Replace(s.URL, "127.0.0.1", "localhost", 1)}
	own, err := l.New(client.Options{Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	bare, err := client.New(l.Endpoints, client.Options{Token: authority + ".kv_1_geheim\n", Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer bare.Close()
	// Such a token makes HTTPS the default, and is not sent without it, even to this machine.
	token, address := authority+".kv_1_geheim", strings.TrimPrefix(l.Endpoints[0], "https://")
	plain, err := client.New([]string{address}, client.Options{Token: token, Timeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	_, refused := client.New([]string{"http://" + address}, client.Options{Token: token})
	if _, err := plain.Status(t.Context(), "http://"+address); !strings.Contains(fmt.Sprint(refused), "requires HTTPS") || !strings.Contains(fmt.Sprint(err), "requires HTTPS") {
		t.Errorf("with http://, New returned %v, and Status %v", refused, err)
	}
	for _, c := range []*client.Client{own, bare, plain} {
		asked = ""
		if _, err := c.Put(t.Context(), "k", nil); err != nil || asked != "Bearer kv_1_geheim" {
			t.Errorf("by its fingerprint: got %v, and the node was shown %q", err, asked)
		}
	}

	// No secret is sent to a node of another CA.
	l.Authority, asked = "", ""
	if c, err = l.New(client.Options{Timeout: time.Second}); err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Get(t.Context(), "k"); !errors.Is(err, client.ErrUnavailable) || asked != "" {
		t.Errorf("got %v, want %v, and the node was shown %q", err, client.ErrUnavailable, asked)
	}
}

func TestReadLoginWithoutValidLogin(t *testing.T) {
	file := filepath.Join(t.TempDir(), "login.json")
	if _, err := client.ReadLogin(file); !errors.Is(err, client.ErrNoLogin) {
		t.Errorf("no file: got %v, want %v", err, client.ErrNoLogin)
	}
	for _, name := range []string{client.LoginVariable, "HOME", "XDG_CONFIG_HOME", "AppData", "home"} { // as in a service's environment
		t.Setenv(name, "")
	}
	if _, err := client.ReadLogin(""); !errors.Is(err, client.ErrNoLogin) {
		t.Errorf("no folder for it: got %v, want %v", err, client.ErrNoLogin)
	}
	writeLogins(t, file, 0o600)
	if _, err := client.ReadLogin(file); !errors.Is(err, client.ErrNoLogin) {
		t.Errorf("no login: got %v, want %v", err, client.ErrNoLogin)
	}
	writeLogins(t, file, 0o644, client.Login{Token: "geheim"})
	if _, err := client.ReadLogin(file); os.PathSeparator == '/' && (err == nil || !strings.Contains(err.Error(), "chmod 600 "+file)) {
		t.Errorf("others can read it: got %v", err)
	}
	if err := os.WriteFile(file, []byte(`{"logins":[{"token":"geheim`), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(file, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := client.ReadLogin(file); err == nil || !strings.Contains(err.Error(), "log in again") || strings.Contains(err.Error(), "geheim") {
		t.Errorf("a damaged file: got %v", err)
	}
}

func writeLogins(t *testing.T, file string, mode os.FileMode, all ...client.Login) {
	t.Helper()
	text, err := json.Marshal(map[string]any{"logins": all})
	if err == nil {
		err = errors.Join(os.WriteFile(file, text, mode), os.Chmod(file, mode))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestUnknownAuthorityNamesLogin(t *testing.T) {
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	node.StartTLS()
	defer node.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, err := client.New([]string{node.URL}, client.Options{Transport: cancelAfter{cancel}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Access(ctx); err == nil || !strings.Contains(err.Error(), "keyval login "+node.URL) {
		t.Errorf("got %v, want advice to log in to %s", err, node.URL)
	}
}

// cancelAfter ends a call after its first request, so that the client does not retry.
type cancelAfter struct{ cancel func() }

func (c cancelAfter) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/access" {
		defer c.cancel()
	}
	return http.DefaultTransport.RoundTrip(r)
}
