package client_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/api/mux"
)

// node answers writes, as separate requests or on a stream, and records how each arrived.
type node struct {
	streams bool   // whether it supports streams
	forget  int    // this many sessions are gone by the time they are used
	token   string // the only token accepted; empty accepts any client

	starting atomic.Bool // it refuses streams for now
	stuck    atomic.Bool // its next read on a stream takes two seconds

	mu       sync.Mutex
	streamed int
	alone    int
	twice    []string // identities that were repeated
	seen     map[string]bool
	sessions int  // opened so far; their ids count from 5
	begun    bool // the first write of a session has come
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(api.HeaderNode, "a")
	if n.token != "" && r.Header.Get("Authorization") != "Bearer "+n.token {
		refuses(api.Problem{Status: http.StatusUnauthorized, Code: "unauthorized"})(w, r)
		return
	}
	if r.URL.Path != "/stream" {
		status, body := n.serve(r.URL.Path, r.Header, &n.alone)
		w.WriteHeader(status)
		_, _ = w.Write(body)
		return
	}
	if n.starting.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if !n.streams {
		http.NotFound(w, r)
		return
	}
	control := http.NewResponseController(w)
	_ = control.EnableFullDuplex()
	w.Header().Set("Content-Type", mux.Type)
	_ = control.Flush()
	for in := bufio.NewReader(r.Body); ; {
		o, err := mux.ReadOperation(in, 1<<20)
		if err != nil {
			return
		}
		if o.Method == http.MethodGet && n.stuck.Swap(false) {
			time.Sleep(2 * time.Second)
		}
		status, body := n.serve(o.Target, o.Fields.Header(), &n.streamed)
		_, _ = w.Write((&mux.Result{Number: o.Number, Status: status, Body: body}).Append(nil))
		_ = control.Flush()
	}
}

func (n *node) serve(path string, header http.Header, count *int) (status int, body []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if path == "/sessions" {
		body, _ = json.Marshal(api.Session{ID: fmt.Sprint(5 + n.sessions)})
		n.sessions++
		return http.StatusOK, body
	}
	switch {
	case strings.HasPrefix(path, "/key/large"):
		return http.StatusOK, make([]byte, 40<<10)
	case strings.HasPrefix(path, "/leases"):
		*count++
		return http.StatusOK, []byte(`{"id":"1","ttl":3}`)
	case !strings.HasPrefix(path, "/key/"):
		return http.StatusOK, []byte("{}")
	}
	*count++
	session := header.Get(api.HeaderSession)
	if session != "" && n.forget > 0 {
		n.forget--
		body, _ = json.Marshal(api.Problem{Status: http.StatusUnprocessableEntity, Code: "session_not_found"})
		return http.StatusUnprocessableEntity, body
	}
	identity := session[:strings.LastIndex(session, "/")+1] + header.Get(api.HeaderIdempotencyKey)
	if identity == "" || n.seen[identity] {
		n.twice = append(n.twice, identity)
	}
	n.seen[identity], n.begun = true, n.begun || strings.HasSuffix(identity, "/1/")
	body, _ = json.Marshal(written)
	return http.StatusOK, body
}

// Concurrent calls share a stream if the node supports it. Each write has its own identity, even after
// the cluster has forgotten the session. Time is virtual, because a write that times out is sent again.
func TestConcurrentCallsShareStream(t *testing.T) {
	const callers, writes = 32, 100
	for _, test := range []struct {
		name    string
		streams bool
		forget  int
		token   string
	}{
		{"a node with streams", true, 0, ""},
		{"an older node", false, 0, ""},
		{"a session that is gone", true, 3, ""},
		{"a node that asks who it is", true, 0, "kv_1_x"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &node{streams: test.streams, forget: test.forget, token: test.token, seen: map[string]bool{}}
			p, s := &pipes{accept: make(chan net.Conn)}, &http.Server{Handler: n}
			go func() { _ = s.Serve(p) }()
			transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				time.Sleep(time.Millisecond) // all calls start before one ends
				return p.dial(ctx, network, address)
			}}
			c, err := client.New([]string{"http://localhost"}, client.Options{Token: test.token, Transport: transport})
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			for i := range callers {
				wg.Go(func() {
					for j := range writes {
						if w, err := c.Put(t.Context(), fmt.Sprint(i, j), nil); err != nil || w.Revision != written.Revision {
							t.Errorf("%s: got %v, %v", test.name, w, err)
						}
					}
				})
			}
			wg.Wait()
			if len(n.twice) > 0 || len(n.seen) != callers*writes {
				t.Errorf("%s: %d identities of %d writes; these came again: %q", test.name, len(n.seen), callers*writes, n.twice)
			}
			if test.streams != (n.streamed > n.alone) {
				t.Errorf("%s: %d writes came on a stream, and %d alone", test.name, n.streamed, n.alone)
			}
			if n.sessions > 1 {
				t.Errorf("%s: %d sessions were opened, want at most one", test.name, n.sessions)
			}
			c.Close()
			if _, err := c.Put(t.Context(), "k", nil); err != nil {
				t.Errorf("%s: after Close: %v", test.name, err)
			}
			c.Close()
			time.Sleep(time.Minute) // until the last dial is over
			transport.CloseIdleConnections()
			close(p.accept)
			_ = s.Close()
			time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
		})
	}
}

// pipes provides in-process connections without latency, and counts them.
type pipes struct {
	accept chan net.Conn
	made   atomic.Int32
}

func (p *pipes) dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	p.made.Add(1)
	p.accept <- theirs
	return ours, nil
}

func (p *pipes) Accept() (net.Conn, error) {
	if c, ok := <-p.accept; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (p *pipes) Close() error   { return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

// A client that starts with many concurrent calls waits for the stream, instead of opening a connection
// for each.
func TestInitialBurstWaitsForStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pipes{accept: make(chan net.Conn)}
		n := &node{streams: true, seen: map[string]bool{}}
		s := &http.Server{Handler: n}
		go func() { _ = s.Serve(p) }()
		transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			time.Sleep(time.Millisecond) // all calls start before one ends
			return p.dial(ctx, network, address)
		}}
		c, err := client.New([]string{"http://a"}, client.Options{Transport: transport})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		for i := range 1000 {
			wg.Go(func() {
				if _, err := c.Put(t.Context(), fmt.Sprint(i), nil); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		if made := p.made.Load(); made > 16 {
			t.Errorf("%d connections were made", made)
		}
		c.Close()
		transport.CloseIdleConnections()
		close(p.accept)
		_ = s.Close()
		time.Sleep(time.Second) // net/http lingers after a request whose body was cut off
	})
}

// A write that may have been applied is not retried if its session is gone by the next attempt.
func TestSessionIsLostBetweenTries(t *testing.T) {
	var mu sync.Mutex
	tries := 0
	lost := &node{streams: true, seen: map[string]bool{}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		w.Header().Set(api.HeaderNode, "a")
		if r.URL.Path != "/key/last" {
			mu.Unlock()
			lost.ServeHTTP(w, r)
			mu.Lock()
			return
		}
		if tries++; r.Header.Get(api.HeaderSession) == "" {
			t.Error("the write is sent outside its session")
		}
		p := isUnknown
		if tries > 1 {
			p = api.Problem{Status: http.StatusUnprocessableEntity, Code: "session_not_found"}
		}
		refuses(p)(w, r)
	}))
	defer s.Close()
	defer s.CloseClientConnections()
	c, err := client.New([]string{s.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for inSession := false; !inSession; { // the client opens one when it is busy
		var wg sync.WaitGroup
		for i := range 32 {
			wg.Go(func() { _, _ = c.Put(t.Context(), fmt.Sprint(i), nil) })
		}
		wg.Wait()
		lost.mu.Lock()
		inSession = lost.begun
		lost.mu.Unlock()
	}
	c.Close() // no stream carries the last one
	if _, err := c.Put(t.Context(), "last", nil); !errors.Is(err, client.ErrUnknownOutcome) || tries != 2 {
		t.Errorf("got %v after %d tries, want %v after 2", err, tries, client.ErrUnknownOutcome)
	}
}
