package app

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/client/api"
)

// Without a leader, the error for a read suggests a stale read.
func TestReadsWithoutMajority(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = w.Write([]byte(`{"status":503,"code":"no_leader","detail":"no leader is known"}`))
	}))
	t.Cleanup(node.Close)
	const names = "use -consistency stale "
	for _, tt := range []struct {
		line  string
		named bool
	}{
		{"get k", true},
		{"get -o json k", true},
		{"list", true},
		{"list -count", true},
		{"export", true},
		{"get -consistency stale k", false},
		{"get -max-stale 5 k", false},
		{"put k v", false},
		{"members", false},
	} {
		t.Run(tt.line, func(t *testing.T) {
			t.Parallel()
			command, rest, _ := strings.Cut(tt.line, " ")
			var got invocation
			// On a busy machine, the timeout may expire before the first answer.
			for timeout := 100 * time.Millisecond; timeout < time.Minute && !strings.Contains(got.stderr, "no leader is known"); timeout *= 2 {
				got = invoke(nil, strings.Fields(fmt.Sprint(command, " -timeout ", timeout, " -endpoints ", node.Listener.Addr(), " ", rest))...)
			}
			if got.code != cmdline.ExitFailure || !strings.Contains(got.stderr, "no leader is known") ||
				strings.Contains(got.stderr, names) != tt.named || strings.Count(got.stderr, "\n") != 1 {
				t.Errorf("got %+v, want one line, that names -consistency stale: %t", got, tt.named)
			}
		})
	}
}
