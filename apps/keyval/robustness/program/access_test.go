//go:build long

package program_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// asker is a client of a secured cluster: a user with a token, or an anonymous client.
type asker struct {
	name  string
	shows http.Header
	http.Transport
	streams map[*node]*mux.Conn
}

func (o *ownCluster) asker(name string) *asker {
	o.t.Helper()
	a := &asker{name: name, shows: http.Header{}, streams: map[*node]*mux.Conn{}}
	a.TLSClientConfig = o.root.TLS()
	o.t.Cleanup(a.CloseIdleConnections)
	if name == "" {
		return a
	}
	var made api.Token
	if got := o.nodes[0].ask(http.MethodPost, "/tokens", fmt.Sprintf(`{"user":%q}`, name)); json.Unmarshal([]byte(got.body), &made) != nil || made.Secret == "" {
		o.t.Fatalf("a token for %s: %v", name, got)
	}
	a.shows.Set("Authorization", "Bearer "+made.Secret)
	return a
}

// ask sends the operation as a separate HTTP request.
func (a *asker) ask(t *testing.T, n *node, o mux.Operation) int {
	t.Helper()
	r, err := http.NewRequest(o.Method, "https://"+n.HTTP+o.Target, strings.NewReader(string(o.Body)))
	if err != nil {
		t.Fatal(err)
	}
	r.Header = a.shows.Clone()
	resp, err := (&http.Client{Transport: a, Timeout: patience}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}

// onStream sends the operation on a stream, which anonymous clients cannot open.
func (a *asker) onStream(t *testing.T, n *node, o mux.Operation) int {
	t.Helper()
	if a.streams[n] == nil {
		c, err := mux.Open(t.Context(), a, "https://"+n.HTTP, a.shows.Clone())
		if err != nil && a.name == "" && strings.Contains(err.Error(), "401") {
			return http.StatusUnauthorized
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Abort)
		a.streams[n] = c
	}
	r, err := a.streams[n].Do(t.Context(), &o, time.Now().Add(patience))
	if err != nil {
		t.Fatal(err)
	}
	return r.Status
}

// Every node enforces the caller's permissions, for requests and streams, even right after they change.
func TestEveryNodeEnforcesPermissions(t *testing.T) {
	t.Parallel()
	o := startOwn(t, 3)
	for path, body := range map[string]string{
		"/roles": `{"name":"app","permissions":[{"access":"readwrite","prefix":"app/"}]}`,
		"/key":   `{"app/a":"1","other":"1"}`,
	} {
		if got := o.nodes[1].ask(http.MethodPost, path, body); got.status != http.StatusOK {
			t.Fatal(got)
		}
	}
	for user, roles := range map[string]string{"anna": `["app"]`, "ben": `[]`} {
		if got := o.nodes[2].ask(http.MethodPost, "/users", fmt.Sprintf(`{"name":%q,"roles":%s}`, user, roles)); got.status != http.StatusOK {
			t.Fatal(got)
		}
	}
	askers := []*asker{o.asker("root"), o.asker("anna"), o.asker("ben"), o.asker("")}
	bare := mux.Fields(nil).With("Accept", api.TypeBytes)
	for _, c := range []struct {
		o  mux.Operation
		to int // the operation is allowed for this many of the first askers
	}{
		{mux.Operation{Method: "GET", Target: "/key/app/a?consistency=linearizable", Fields: bare}, 2},
		{mux.Operation{Method: "GET", Target: "/key/app/a?consistency=leader"}, 2},
		{mux.Operation{Method: "GET", Target: "/key/other?consistency=linearizable", Fields: bare}, 1},
		{mux.Operation{Method: "GET", Target: "/key/other?consistency=leader"}, 1},
		{mux.Operation{Method: "PUT", Target: "/key/app/a", Body: []byte("2")}, 2},
		{mux.Operation{Method: "PUT", Target: "/key/other", Body: []byte("2")}, 1},
		{mux.Operation{Method: "POST", Target: "/txn", Body: []byte(`{"success":[{"op":"get","key":"other"}]}`)}, 1},
		{mux.Operation{Method: "GET", Target: "/keys?prefix=app/"}, 2},
		{mux.Operation{Method: "GET", Target: "/keys"}, 1},
		{mux.Operation{Method: "GET", Target: "/cluster"}, 3},
		{mux.Operation{Method: "GET", Target: "/users"}, 1},
		{mux.Operation{Method: "PATCH", Target: "/settings", Body: []byte(`{"max_operations":128}`)}, 1},
	} {
		for i, a := range askers {
			want := http.StatusOK
			if i >= c.to && a.name == "" {
				want = http.StatusUnauthorized
			} else if i >= c.to {
				want = http.StatusForbidden
			}
			for _, n := range o.nodes {
				if got := a.ask(t, n, c.o); got != want {
					t.Errorf("%s %s by %q at %s: got %d, want %d", c.o.Method, c.o.Target, a.name, n.ID, got, want)
				}
				if got := a.onStream(t, n, c.o); got != want {
					t.Errorf("%s %s by %q on a stream of %s: got %d, want %d", c.o.Method, c.o.Target, a.name, n.ID, got, want)
				}
			}
		}
	}
	anna := askers[1]
	read := mux.Operation{Method: "GET", Target: "/key/app/a?consistency=linearizable", Fields: bare}
	for i, change := range []struct {
		method string
		want   int
	}{{http.MethodDelete, http.StatusForbidden}, {http.MethodPut, http.StatusOK}, {http.MethodDelete, http.StatusForbidden}} {
		if got := o.nodes[i].ask(change.method, "/users/anna/roles/app", ""); got.status != http.StatusOK {
			t.Fatal(got)
		}
		for _, n := range o.nodes {
			if got := anna.ask(t, n, read); got != change.want {
				t.Errorf("after change %d: got %d at %s, want %d", i, got, n.ID, change.want)
			}
			if got := anna.onStream(t, n, read); got != change.want {
				t.Errorf("after change %d: got %d on a stream of %s, want %d", i, got, n.ID, change.want)
			}
		}
	}
}
