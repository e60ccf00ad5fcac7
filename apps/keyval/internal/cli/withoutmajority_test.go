package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/client/api"
)

// leaderless runs a node without a leader. enforced reports whether it requires authentication, and
// caughtUp whether it serves stale reads.
func leaderless(t *testing.T, enforced, caughtUp bool) (addr string) {
	t.Helper()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "node0")
		switch {
		case r.URL.Path == "/login":
			_ = json.NewEncoder(w).Encode(api.Self{Enforced: enforced})
		case caughtUp && r.URL.Path == "/keys" && r.URL.Query().Get("consistency") == "stale":
			_ = json.NewEncoder(w).Encode(api.Keys{Count: new(uint64(0))})
		default:
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = w.Write([]byte(`{"status":503,"code":"no_leader","detail":"no leader is known"}`))
		}
	}))
	t.Cleanup(node.Close)
	return node.Listener.Addr().String()
}

// Without a leader, the error has the live node's reason. It suggests a stale read only if one would work.
func TestReadsWithoutMajority(t *testing.T) {
	open, secured, restarted := leaderless(t, false, true), leaderless(t, true, true), leaderless(t, false, false)
	const names = "use -consistency stale "
	for _, tt := range []struct {
		node, line string
		named      bool
	}{
		{open, "get k", true},
		{open, "get -o json k", true},
		{open, "list", true},
		{open, "list -count", true},
		{open, "export", true},
		{open, "backup", true},
		{open, "backup -stale", false},
		{open, "get -consistency stale k", false},
		{open, "get -max-stale 5 k", false},
		{open, "get -min-revision 5 k", false},
		{open, "put k v", false},
		{open, "members", false},
		{secured, "get k", false},
		{secured, "backup", false},
		{restarted, "get k", false},
	} {
		t.Run(tt.line, func(t *testing.T) {
			t.Parallel()
			args := strings.Fields(tt.line)
			if args[0] == "backup" {
				args = append(args, filepath.Join(t.TempDir(), "backup"))
			}
			var got invocation
			// On a busy machine, the timeout may expire during any request, which changes the error.
			for timeout := 100 * time.Millisecond; timeout < 20*time.Second; timeout *= 2 {
				got = invoke(nil, append([]string{fmt.Sprint("-timeout=", timeout), "-endpoints=" + tt.node}, args...)...)
				if got.code == cmdline.ExitFailure && strings.Contains(got.stderr, "no leader is known") && (!tt.named || strings.Contains(got.stderr, names)) {
					break
				}
			}
			if got.code != cmdline.ExitFailure || !strings.Contains(got.stderr, "no leader is known") ||
				strings.Contains(got.stderr, names) != tt.named || strings.Count(got.stderr, "\n") != 1 {
				t.Errorf("got %+v, want one line, that names -consistency stale: %t", got, tt.named)
			}
		})
	}
}

// A read that times out although the cluster has a quorum would be just as slow if it were stale.
func TestSlowReadWithMajority(t *testing.T) {
	for _, tt := range []struct {
		name, level string
		secured     bool
	}{
		{"linearizable", "linearizable", false},
		{"stale", "stale", false},
		{"with authentication", "linearizable", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set(api.HeaderNode, "node0")
				switch r.URL.Path {
				case "/login":
					_ = json.NewEncoder(w).Encode(api.Self{Enforced: tt.secured})
				case "/keys":
					_ = json.NewEncoder(w).Encode(api.Keys{Count: new(uint64(0))})
				default:
					<-r.Context().Done()
				}
			}))
			defer node.Close()
			var got invocation
			// On a busy machine, the small reads may time out too.
			for timeout := 100 * time.Millisecond; timeout < 5*time.Second && !strings.Contains(got.stderr, "longer -timeout"); timeout *= 2 {
				got = invoke(nil, fmt.Sprint("-timeout=", timeout), "-endpoints="+node.Listener.Addr().String(), "get", "-consistency="+tt.level, "k")
			}
			if got.code != cmdline.ExitFailure || !strings.Contains(got.stderr, "longer -timeout") || strings.Contains(got.stderr, "stale") {
				t.Errorf("got %+v, want advice to raise -timeout, and none to read stale", got)
			}
		})
	}
}
