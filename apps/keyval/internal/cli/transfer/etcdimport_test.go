package transfer

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
	"github.com/forkbikash/keyval/apps/keyval/internal/etcd/etcdsource"
	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/core/fsm"
)

// importInto returns an import into a fake cluster, and its notes.
func importInto(t *testing.T, cluster http.HandlerFunc) (*etcdImport, *strings.Builder) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderNode, "node0")
		cluster(w, r)
	}))
	t.Cleanup(server.Close)
	c, err := client.New([]string{server.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	notes := &strings.Builder{}
	return &etcdImport{Session: &session.Session{Client: c, Endpoints: []string{server.URL}, Stdout: bufio.NewWriter(io.Discard), Stderr: notes}, etcdFlags: &etcdFlags{replace: true}}, notes
}

// An import copies all names that the cluster accepts, and lists the rest.
func TestImportOfNames(t *testing.T) {
	for _, test := range []struct {
		strict bool // the cluster rejects more names than the command does
		added  []string
		left   string
	}{
		{false, []string{"system:reader []", "bob [system:reader]", "system:node []"}, `skipped role "a\nb".`},
		{true, []string{"bob []"}, `skipped role "system:reader", role "a\nb", user "system:node".`},
	} {
		var mu sync.Mutex
		var added []string
		i, notes := importInto(t, func(w http.ResponseWriter, r *http.Request) {
			var u api.NewUser // which has the name of a role, too
			_ = json.NewDecoder(r.Body).Decode(&u)
			if test.strict && strings.Contains(u.Name, ":") {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusBadRequest)
				_, _ = io.WriteString(w, `{"status":400,"code":"invalid_name","detail":"no colon"}`)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			added = append(added, fmt.Sprint(u.Name, " ", u.Roles))
			_, _ = io.WriteString(w, "{}")
		})
		err := i.addAccess(t.Context(), etcdsource.Access{
			Roles: []api.Role{{Name: "system:reader"}, {Name: "a\nb"}},
			Users: []etcdsource.User{{Name: "bob", Roles: []string{"a\nb", "system:reader"}}, {Name: "system:node"}},
		}, nil, nil)
		mu.Lock()
		if err != nil || !slices.Equal(added, test.added) || !strings.Contains(notes.String(), test.left) {
			t.Errorf("strict %v: got %q, %v and the notes %q, want %q and %q", test.strict, added, err, notes, test.added, test.left)
		}
		mu.Unlock()
	}
}

// emptyEtcd has no keys.
type emptyEtcd struct{}

func (emptyEtcd) Revision() uint64 { return 1 }

func (emptyEtcd) Keys() uint64 { return 0 }

func (emptyEtcd) Leases(context.Context) ([]fsm.Lease, error) { return nil, nil }

func (emptyEtcd) All(context.Context) iter.Seq2[fsm.KeyValue, error] {
	return func(func(fsm.KeyValue, error) bool) {}
}

// The backup that an import builds holds the settings from when it started.
func TestImportKeepsChangedSettings(t *testing.T) {
	for _, change := range []uint64{0, 1} {
		var limit atomic.Uint64
		i, _ := importInto(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = fmt.Fprintf(w, `{"max_value_bytes":%d}`, limit.Add(change))
		})
		_, err := i.compose(t.Context(), io.Discard, emptyEtcd{}, "importing", nil)
		if refused := err != nil && strings.Contains(err.Error(), "settings were changed"); refused != (change > 0) || !refused && err != nil {
			t.Errorf("a setting changes by %d: got %v", change, err)
		}
	}
}

// A user who is deleted after the announcement does not return.
func TestLateRevocationIsKept(t *testing.T) {
	i, _ := importInto(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.FormValue("consistency") != "linearizable" {
			t.Errorf("got %s %s, want only linearizable reads", r.Method, r.URL)
		}
		_, _ = io.WriteString(w, "{}")
	})
	i.replacement.Users, i.plan.there.Users = true, []etcdsource.User{{Name: "former"}}
	i.importAccess(t.Context())
	if err := i.finishAccess(); err == nil || !strings.Contains(err.Error(), "user former has changed") {
		t.Errorf("got %v, want a refusal that names the user", err)
	}
}
