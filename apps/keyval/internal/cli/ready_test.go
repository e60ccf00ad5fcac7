package cli

import (
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/logins"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/pinned"
)

// waiting answers like a node that is live but has no leader.
func waiting(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/healthz" {
		return
	}
	w.WriteHeader(http.StatusServiceUnavailable)
	_ = json.NewEncoder(w).Encode(api.Readiness{Checks: []api.Check{
		{Name: "state", OK: true, Reason: "not told"}, {Name: "leader", Reason: "there is no leader"},
	}})
}

func probed(t *testing.T, secure bool, h http.HandlerFunc) (addr string) {
	t.Helper()
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	t.Cleanup(s.Close)
	if secure {
		s.StartTLS()
	} else {
		s.Start()
	}
	return s.Listener.Addr().String()
}

func TestReady(t *testing.T) {
	node := serveInMemory(t).HTTPAddr
	_, port, err := net.SplitHostPort(node)
	if err != nil {
		t.Fatal(err)
	}
	plain, secure := probed(t, false, waiting), probed(t, true, waiting)
	mute := probed(t, false, func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
		case <-time.After(time.Minute):
		}
	})
	wall := probed(t, false, http.NotFound)
	var probes atomic.Int32
	starting := probed(t, false, func(w http.ResponseWriter, r *http.Request) {
		switch probes.Add(1) {
		case 1:
			panic(http.ErrAbortHandler) // drops the connection
		case 2:
			waiting(w, r)
		}
	})
	for _, c := range []struct {
		name, args, haddr string
		code              int
		says              string
	}{
		{"a node", "", node, 0, "ready\n"},
		{"a flag before the variable", "-haddr " + node, plain, 0, "ready\n"},
		{"every interface", "-haddr :" + port, "", 0, "ready\n"},
		{"every IPv4 interface", "-live -haddr 0.0.0.0:" + port, "", 0, "live\n"},
		{"no leader", "", plain, 1, "keyval: the node at " + plain + " is not ready: there is no leader\n"},
		{"no leader, over HTTPS", "", secure, 1, "keyval: the node at " + secure + " is not ready: there is no leader\n"},
		{"lives without a leader", "-live", plain, 0, "live\n"},
		{"lives without a leader, over HTTPS", "-live", secure, 0, "live\n"},
		{"no node", "", freeAddr(t), 1, "connection refused"},
		{"hangs", "-timeout 50ms", mute, 1, "did not answer within 50ms"},
		{"waits for a node that is starting", "-wait 60s", starting, 0, "ready\n"},
		{"waits in vain", "-wait 2s", plain, 1, "gave up after 2s: the node at " + plain + " is not ready: there is no leader\n"},
		{"the wait ends a check that hangs", "-wait 50ms -timeout 1h", mute, 1, "gave up after 50ms: the node at " + mute + " did not answer\n"},
		{"another program", "", wall, 1, "GET /readyz returned 404"},
		{"no address", "", "localhost", 2, "KEYVAL_HADDR"},
		{"endpoints", "-o json -endpoints http://" + node, plain, 0, `{"state":"ready"}`},
		{"one of the endpoints has no leader", "-endpoints " + node + ",https://" + secure, node, 1, secure + " is not ready"},
		{"no node at an endpoint", "-endpoints " + freeAddr(t), "", 1, "give its HTTP address with -endpoints\n"},
		{"a list", "-haddr " + node + "," + plain, "", 2, "use -endpoints"},
		{"a URL", "-haddr https://" + secure, "", 2, "use -endpoints"},
		{"both flags", "-endpoints " + node + " -haddr " + node, "", 2, "mutually exclusive"},
		{"an argument", node, node, 2, "ready takes no arguments"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := invoke(map[string]string{"KEYVAL_HADDR": c.haddr}, append([]string{"ready"}, strings.Fields(c.args)...)...)
			if state := got.stdout + got.stderr; got.code != c.code || !strings.Contains(state, c.says) || strings.Count(state, "\n") != 1 {
				t.Errorf("got %d %q, want %d and a line with %q", got.code, state, c.code, c.says)
			}
		})
	}
}

func TestNotReadyAsJSON(t *testing.T) {
	addr := probed(t, false, waiting)
	want := `{"error":"the node at ` + addr + ` is not ready: there is no leader","state":"not ready"}` + "\n"
	if got := invoke(nil, "ready", "-o", "json", "-haddr", addr); got.code != 1 || got.stdout != want {
		t.Errorf("got %d %q, want 1 and %q", got.code, got.stdout, want)
	}
}

// A secured node gives its reasons to a user, and no node gets the token of another cluster.
func TestReadyAsksWithLogin(t *testing.T) {
	var sent atomic.Value
	secured := func(w http.ResponseWriter, r *http.Request) {
		header := r.Header.Get("Authorization")
		if header != "" {
			sent.Store(header)
		}
		if header == "Bearer good" {
			waiting(w, r)
			return
		}
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.Readiness{Checks: []api.Check{}})
	}
	s := httptest.NewUnstartedServer(http.HandlerFunc(secured))
	s.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
	s.StartTLS()
	defer s.Close()
	node, plain := s.Listener.Addr().String(), probed(t, false, secured)
	own, other := pinned.Fingerprint(s.Certificate()), strings.Repeat("a", 52)
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	const reason, withheld = "is not ready: there is no leader\n", "it tells only users why"
	for _, c := range []struct {
		name, args, token string
		login             client.Login
		says, sent        string
	}{
		{"a login", node, "", client.Login{Authority: own, Token: "good"}, reason, "Bearer good"},
		{"a token in the environment", node, own + ".good", client.Login{Authority: own, Token: "saved"}, reason, "Bearer good"},
		{"an external CA", node, "", client.Login{Endpoints: []string{s.URL}, CA: ca, Token: "good"}, reason, "Bearer good"},
		{"a revoked login", node, "", client.Login{Authority: own, Token: "old"}, withheld, "Bearer old"},
		{"another cluster at the same address", node, "", client.Login{Endpoints: []string{s.URL}, Authority: other, Token: "good"}, withheld, ""},
		{"another cluster with the same external CA", node, "", client.Login{Endpoints: []string{"https://" + plain}, CA: ca, Token: "good"}, withheld, ""},
		{"another cluster's token", node, other + ".good", client.Login{}, withheld, ""},
		{"plain HTTP", plain, "", client.Login{Endpoints: []string{"https://" + plain}, Authority: own, Token: "good"}, withheld, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "login.json")
			if _, err := logins.Save(file, c.login); err != nil {
				t.Fatal(err)
			}
			sent.Store("")
			got := invoke(map[string]string{"KEYVAL_LOGIN": file, "KEYVAL_TOKEN": c.token}, strings.Fields("ready -haddr "+c.args)...)
			if got.code != 1 || !strings.Contains(got.stderr, c.says) || sent.Load() != c.sent {
				t.Errorf("got %d %q after sending %q, want 1 and %q after sending %q", got.code, got.stderr, sent.Load(), c.says, c.sent)
			}
		})
	}
}

func TestReadyNoticesOtherEndpoints(t *testing.T) {
	for list, want := range map[string]bool{"": false, "https://a:1": false, "b:1": true, "a:1,b:1": true, "?": true} {
		if got := (probe{addr: "a:1", getenv: func(string) string { return list }}).ignoresEndpoints(); got != want {
			t.Errorf("KEYVAL_ENDPOINTS=%s: got %v, want %v", list, got, want)
		}
	}
}
