package backups

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/access"
	pb "github.com/forkbikash/keyval/core/command/commandpb"
)

// A user who is deleted after the announcement does not return.
func TestLateRevocationIsKept(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.FormValue("consistency") != "linearizable" {
			t.Errorf("got %s %s, want only linearizable reads", r.Method, r.URL)
		}
		w.Header().Set(api.HeaderNode, "node0")
		_, _ = io.WriteString(w, "{}")
	}))
	defer server.Close()
	c, err := client.New([]string{server.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	r := &restorer{Session: &session.Session{Client: c, Stderr: io.Discard}}
	r.Options.Access, r.Backup.Access = true, &access.Records{Users: []*pb.User{{Name: "former"}}}
	if err := r.recheckAccess(t.Context()); err == nil || !strings.Contains(err.Error(), "user former has changed") {
		t.Errorf("got %v, want a refusal that names the user", err)
	}
}
