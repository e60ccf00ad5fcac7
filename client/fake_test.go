package client_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// network simulates nodes by host name, and records the requests. Unknown hosts refuse connections.
type network struct {
	nodes map[string]http.HandlerFunc

	mu    sync.Mutex
	asked []*http.Request
}

// RoundTrip implements http.RoundTripper.
func (n *network) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	n.asked = append(n.asked, r)
	serve := n.nodes[r.URL.Host]
	n.mu.Unlock()
	if serve == nil {
		return nil, &net.OpError{Op: "dial", Err: errors.New("connection refused")}
	}
	w := httptest.NewRecorder()
	w.Header().Set(api.HeaderNode, r.URL.Host)
	serve(w, received(r))
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	resp := w.Result()
	if resp.Header.Get("Content-Type") == "text/event-stream" {
		resp.Body = io.NopCloser(io.MultiReader(resp.Body, silence{r}))
	}
	return resp, nil
}

// received returns r with canonical header names, as a server would see it.
func received(r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	for name, values := range r.Header {
		delete(r.Header, name)
		r.Header[http.CanonicalHeaderKey(name)] = values
	}
	return r
}

// silence does not respond until the request is canceled.
type silence struct{ r *http.Request }

func (s silence) Read([]byte) (int, error) {
	<-s.r.Context().Done()
	return 0, s.r.Context().Err()
}

// set changes a node's handler; nil takes the node down.
func (n *network) set(host string, serve http.HandlerFunc) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.nodes[host] = serve
}

// hosts returns the hosts that received a method, in order, and resets the record.
func (n *network) hosts(method string) (hosts []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.asked {
		if r.Method == method {
			hosts = append(hosts, r.URL.Host)
		}
	}
	n.asked = nil
	return hosts
}

// client returns a client of the nodes "a", "b" and "c", whether or not they exist.
func (n *network) client(t *testing.T) *client.Client {
	t.Helper()
	c, err := client.New([]string{"a", "http://b", "http://c/"}, client.Options{Transport: n})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// says responds with a revision and v as JSON.
func says(revision string, v any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderRevision, revision)
		_ = json.NewEncoder(w).Encode(v)
	}
}

func refuses(p api.Problem) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(p.Status)
		_ = json.NewEncoder(w).Encode(p)
	}
}

// hangs accepts a request, and never responds.
func hangs(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// member is a node that reports whether it is the leader, and passes other requests to serve.
func member(state string, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/status" || r.URL.Path == "/readyz" || r.URL.Path == "/healthz" {
			says("1", api.Status{Node: api.Node{ID: r.URL.Host, State: state}})(w, r)
			return
		}
		serve(w, r)
	}
}

// bodyOf returns a request's body.
func bodyOf(r *http.Request) string {
	var b bytes.Buffer
	_, _ = b.ReadFrom(r.Body)
	return b.String()
}
