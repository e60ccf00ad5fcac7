package keys

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// A watch needs no permission beyond its keys.
func TestWatchReadsOnlyItsKeys(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "n0")
		switch {
		case r.FormValue("prefix") != "app/":
			w.Header().Set("Content-Type", api.ProblemType)
			w.WriteHeader(http.StatusForbidden)
			_, _ = io.WriteString(w, `{"status":403,"code":"forbidden","detail":"user app may not read that"}`)
		case r.URL.Path == "/keys":
			_, _ = io.WriteString(w, `{"count":0,"revision":7}`)
		default:
			w.Header().Set("Content-Type", "text/event-stream")
			_, _ = io.WriteString(w, "event: put\nid: 8\ndata: {\"key\":\"app/a\",\"value\":\"1\",\"mod_revision\":8}\n\n")
		}
	}))
	defer node.Close()
	c, err := client.New([]string{node.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var out strings.Builder
	s := &session.Session{Client: c, Format: session.FormatTable, Stdout: bufio.NewWriter(&out), Stderr: &out}
	if err := watch(t.Context(), s, client.Prefix("app/"), "", 1); err != nil || !strings.Contains(out.String(), "app/a") {
		t.Errorf("got %q, %v; want the change of app/a", out.String(), err)
	}
}
