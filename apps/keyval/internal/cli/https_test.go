package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/apps/keyval/internal/security/certs"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// issued creates a CA and a certificate for host, and returns their files.
func issued(t *testing.T, valid time.Duration, host string) certs.Files {
	t.Helper()
	dir := t.TempDir()
	ca, err := certs.CreateAuthority(dir, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	authority, err := certs.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	f := certs.Files{CA: ca, Cert: filepath.Join(dir, "node.crt"), Key: filepath.Join(dir, "node.key")}
	if _, err := authority.Issue(f.Cert, f.Key, valid, host); err != nil {
		t.Fatal(err)
	}
	return f
}

// serveKey responds like a node that has one key, over HTTPS if f has a certificate.
func serveKey(t *testing.T, f certs.Files) (addr string) {
	t.Helper()
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderNode, "node0")
		_, _ = io.WriteString(w, "batman")
	}))
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	t.Cleanup(s.Close)
	if f.Cert == "" {
		s.Start()
		return s.Listener.Addr().String()
	}
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		t.Fatal(err)
	}
	s.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	s.StartTLS()
	return s.Listener.Addr().String()
}

// Certificate errors are reported immediately, in one line.
func TestCommandsOverHTTPS(t *testing.T) {
	good, other := issued(t, time.Hour, "127.0.0.1"), issued(t, time.Hour, "127.0.0.1")
	ended, misnamed := issued(t, -time.Minute, "127.0.0.1"), issued(t, time.Hour, "node1.example")
	node, plain := serveKey(t, good), serveKey(t, certs.Files{})
	env := map[string]string{"KEYVAL_CA": good.CA, "KEYVAL_CERT": good.Cert, "KEYVAL_KEY": good.Key}
	for _, c := range []struct {
		name string
		env  map[string]string
		args string
		code int
		want string // in the error; empty for the value
	}{
		{"an address alone", nil, "-ca " + good.CA + " -endpoints " + node, 0, ""},
		{"a URL", nil, "-ca " + good.CA + " -endpoints https://" + node, 0, ""},
		{"the environment", env, "-endpoints " + node, 0, ""},
		{"a plain node that is named so", env, "-endpoints http://" + plain, 0, ""},
		{"no authority", nil, "-endpoints https://" + node, 2, "pass the right CA certificate with -ca"},
		{"another authority", nil, "-ca " + other.CA + " -endpoints " + node, 2, "pass the right CA certificate with -ca"},
		{"another host", nil, "-ca " + misnamed.CA + " -endpoints " + serveKey(t, misnamed), 2, "127.0.0.1"},
		{"a node's certificate that ended", nil, "-ca " + ended.CA + " -endpoints " + serveKey(t, ended), 1, "the certificate expired on"},
		{"a plain node", nil, "-endpoints https://" + plain, 2, "it serves plain HTTP: put http:// before its address"},
		{"no key", nil, "-cert " + good.Cert, 2, "-cert and -key go together"},
		{"another's key", nil, "-cert " + good.Cert + " -key " + other.Key, 2, "private key does not match"},
		{"a certificate that ended", nil, "-cert " + ended.Cert + " -key " + ended.Key, 2, "the certificate expired on"},
		{"a file that is not there", nil, "-ca none.crt", 2, "none.crt"},
		{"a key for an authority", nil, "-ca " + good.Key, 2, "holds a PRIVATE KEY, want only certificates"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := invoke(c.env, append(append([]string{"get"}, strings.Fields(c.args)...), "user1")...)
			if c.want == "" {
				if got.code != 0 || got.stdout != "batman" || got.stderr != "" {
					t.Errorf("got %+v, want the value", got)
				}
				return
			}
			if got.code != c.code || !strings.Contains(got.stderr, c.want) || strings.Count(got.stderr, "\n") != 1 {
				t.Errorf("got exit code %d, %q, want %d and a line that says %q", got.code, got.stderr, c.code, c.want)
			}
		})
	}
	put := invoke(nil, "put", "-endpoints", "https://"+node, "user1", "robin")
	if put.code != cmdline.ExitUsage {
		t.Errorf("a write that was never sent: got %+v, want exit code 2", put)
	}
}

// A token from the environment goes only to a verified node or to this machine, and is never printed.
func TestTokenFromEnvironment(t *testing.T) {
	const secret = "s3cret"
	files, other := issued(t, time.Hour, "127.0.0.1"), issued(t, time.Hour, "127.0.0.1")
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	authority := func(f certs.Files) *x509.Certificate {
		text, err := os.ReadFile(f.CA)
		if err != nil {
			t.Fatal(err)
		}
		block, _ := pem.Decode(text)
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		return cert
	}
	pair.Certificate = append(pair.Certificate, authority(files).Raw)
	var requests atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		w.Header().Set(api.HeaderNode, "node0")
		if r.Header.Get("Authorization") != "Bearer "+secret {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	secure := httptest.NewUnstartedServer(handler)
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	secure.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	secure.StartTLS()
	t.Cleanup(secure.Close)
	node, plain := secure.Listener.Addr().String(), probed(t, false, handler)
	pin := pinned.Fingerprint(authority(files)) + "."
	for _, c := range []struct {
		name, token, flags string
		sent               bool
		want               string // in the error; empty for success
	}{
		{"with a fingerprint", pin + secret + "\n", "-endpoints " + node, true, ""},
		{"with a CA", secret, "-ca " + files.CA + " -endpoints " + node, true, ""},
		{"on this machine", secret, "-endpoints http://" + plain, true, ""},
		{"revoked", pin + secret + "2", "-endpoints " + node, true, "the token in KEYVAL_TOKEN has expired, was revoked"},
		{"an unverified node", secret, "-endpoints " + node, false, "with -ca"},
		{"another cluster", pinned.Fingerprint(authority(other)) + "." + secret, "-endpoints " + node, false, "not from the CA that KEYVAL_TOKEN names"},
		{"a node without TLS", secret, "-endpoints " + plain, false, "the token was not sent"},
		{"a fingerprint without TLS", pin + secret, "-endpoints http://" + plain, false, "would expose the token"},
		{"malformed", secret + "." + secret, "-endpoints " + node, false, "KEYVAL_TOKEN: the part before the dot"},
	} {
		t.Run(c.name, func(t *testing.T) {
			requests.Store(0)
			got := invoke(map[string]string{cmdline.TokenVariable: c.token}, strings.Fields("get k "+c.flags)...)
			if (got.code == 0) != (c.want == "") || !strings.Contains(got.stderr, c.want) || strings.Contains(got.stderr, secret) {
				t.Errorf("got %+v, want the error %q, without the token", got, c.want)
			}
			if sent := requests.Load() > 0; sent != c.sent {
				t.Errorf("a request was sent: got %t, want %t", sent, c.sent)
			}
		})
	}
}

// A job whose secret is missing must not act as the user of a saved login.
func TestEmptyTokenDoesNotUseSavedLogin(t *testing.T) {
	var authorized atomic.Bool
	node := "http://" + probed(t, false, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "node0")
		if r.Header.Get("Authorization") == "" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		authorized.Store(true)
	}))
	saved, none := filepath.Join(t.TempDir(), "login.json"), filepath.Join(t.TempDir(), "none.json")
	if _, err := logins.Save(saved, client.Login{Endpoints: []string{node}, User: "root", Token: "secret"}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, login, flag, want string }{
		{"a saved login", saved, "-timeout=10s", "KEYVAL_TOKEN is set, but empty"},
		{"no login", none, "-timeout=10s", "KEYVAL_TOKEN is empty"},
		{"an explicit login", saved, "-login=" + saved, ""},
	} {
		authorized.Store(false)
		got := invoke(map[string]string{cmdline.TokenVariable: "", client.LoginVariable: c.login}, "get", "k", "-endpoints", node, c.flag)
		if !strings.Contains(got.stderr, c.want) || authorized.Load() != (c.want == "") || c.want != "" && got.code != cmdline.ExitUsage {
			t.Errorf("%s: got %+v, and a token was sent: %t; want the error %q", c.name, got, authorized.Load(), c.want)
		}
	}
}
