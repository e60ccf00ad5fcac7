package ports

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/security/authority"
	"github.com/forkbikash/keyval/apps/keyval/internal/server/membership"
	"github.com/forkbikash/keyval/client/api"
)

func TestStepIsRetriedOnlyWithoutLeader(t *testing.T) {
	for code, wantRetry := range map[string]bool{"no_leader": true, "internal": false} {
		var requests atomic.Int32
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(api.HeaderNode, "node2")
			if requests.Add(1) == 1 {
				w.Header().Set("Content-Type", api.ProblemType)
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			_, _ = fmt.Fprintf(w, `{"code":%q}`, code)
		}))
		t.Cleanup(member.Close)
		client := membership.New(slog.New(slog.DiscardHandler))
		err := sendStep(t.Context(), client, member.Listener.Addr().String(), authority.TakePath, authority.Key{}, &struct{}{})
		if (err == nil) != wantRetry {
			t.Errorf("after %s: got %v and %d requests, want a retry: %v", code, err, requests.Load(), wantRetry)
		}
	}
}
