package load

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/forkbikash/keyval/client/api"
)

// node imitates a keyval node, as far as these clients need.
type node struct {
	*httptest.Server
	id     string
	leader *atomic.Pointer[string]
	last   atomic.Pointer[http.Request]
	body   atomic.Pointer[string]
	served atomic.Int64
}

func newNode(t *testing.T, id string, leader *atomic.Pointer[string]) *node {
	n := &node{id: id, leader: leader}
	n.Server = httptest.NewServer(n)
	t.Cleanup(n.Close)
	return n
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(api.HeaderNode, n.id)
	if r.URL.Path == "/status" {
		s := api.Status{Node: api.Node{ID: n.id, State: "follower"}}
		if *n.leader.Load() == n.id {
			s.Node.State = "leader"
		}
		_ = json.NewEncoder(w).Encode(s)
		return
	}
	body, _ := io.ReadAll(r.Body)
	text := string(body)
	n.last.Store(r)
	n.body.Store(&text)
	if r.Method == http.MethodPut && *n.leader.Load() != n.id {
		w.WriteHeader(http.StatusServiceUnavailable)
		_ = json.NewEncoder(w).Encode(api.Problem{Status: http.StatusServiceUnavailable, Code: "no_leader"})
		return
	}
	n.served.Add(1)
}

func TestHTTP(t *testing.T) {
	var leader atomic.Pointer[string]
	lead := func(id string) { leader.Store(&id) }
	lead("b")
	a, b := newNode(t, "a", &leader), newNode(t, "b", &leader)
	h, err := NewHTTP([]string{a.URL, b.URL}, HTTPOptions{Consistency: "stale", Header: http.Header{"Authorization": {"Bearer x"}}})
	if err != nil {
		t.Fatal(err)
	}
	c := h.Connect(1)[0]
	defer c.Close() //nolint:errcheck // never fails
	if err := Fill(t.Context(), []Conn{c}, Work{Duration: 1, Keys: 1}, nil); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := c.Put(t.Context(), "k/1", []byte("value")); err != nil {
			t.Fatal(err)
		}
	}
	if got := b.served.Load(); got != 3 {
		t.Errorf("the leader served %d writes, want 3", got)
	}
	if r := b.last.Load(); r.URL.Path != "/key/k/1" || *b.body.Load() != "value" || r.Header.Get("Authorization") != "Bearer x" {
		t.Errorf("it was sent %s %s with %q and %v", r.Method, r.URL, *b.body.Load(), r.Header)
	}
	if err := c.Get(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	if r := a.last.Load(); r == nil || r.URL.String() != "/key/k?consistency=stale" {
		t.Errorf("client 0 did not read from the first node")
	}

	// The leader changes: one write fails, and the next ones find the new leader.
	lead("a")
	if err := c.Put(t.Context(), "k", nil); err == nil || err.Error() != "HTTP status 503: no_leader" {
		t.Errorf("a write to a follower: %v", err)
	}
	if err := c.Put(t.Context(), "k", nil); err != nil {
		t.Errorf("a write after that: %v", err)
	}

	// The leader dies.
	a.Close()
	lead("b")
	if err := c.Put(t.Context(), "k", nil); err == nil {
		t.Error("a write to a dead node: no error")
	}
	if err := c.Put(t.Context(), "k", nil); err != nil {
		t.Errorf("a write after that: %v", err)
	}
}
