package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// of returns a node of a cluster, which has a leader if led is set. It refuses requests for another
// cluster, and does not wait for revisions.
func of(cluster string, revision uint64, led bool, serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(api.HeaderCluster, cluster)
		w.Header().Set(api.HeaderRevision, strconv.FormatUint(revision, 10))
		least, _ := strconv.ParseUint(r.URL.Query().Get("min_revision"), 10, 64)
		switch meant := r.Header.Get(api.HeaderCluster); {
		case meant != "" && meant != cluster:
			refuses(api.Problem{Status: http.StatusMisdirectedRequest, Code: "other_cluster"})(w, r)
		case r.URL.Path == "/status":
			s := api.Status{Node: api.Node{ID: r.URL.Host, State: "follower"}, ClusterID: cluster, Revision: revision}
			if led {
				s.Leader = &s.Node
			}
			says("0", s)(w, r)
		case least > revision:
			refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "revision_not_reached", NewestRevision: &revision})(w, r)
		default:
			serve(w, r)
		}
	}
}

func anything(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "{}") }

// replaced returns a client that has seen revision 7 of a cluster, and a network in which another
// cluster at revision 3 has replaced that one. The new cluster records what it serves.
func replaced(t *testing.T, id string) (c *client.Client, served *[]string) {
	t.Helper()
	n, served := &network{nodes: map[string]http.HandlerFunc{}}, new([]string)
	for _, host := range []string{"a", "b"} { // c is down
		n.set(host, of("old", 7, true, anything))
	}
	c = n.client(t)
	if _, err := c.Members(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"a", "b"} {
		n.set(host, of(id, 3, true, func(w http.ResponseWriter, r *http.Request) {
			*served = append(*served, r.Method+" "+r.URL.RequestURI())
			anything(w, r)
		}))
	}
	return c, served
}

// A call that is meaningless in another cluster fails once. All other calls continue there immediately.
func TestClusterIsReplaced(t *testing.T) {
	put := func(o ...client.PutOption) func(context.Context, *client.Client) error {
		return func(ctx context.Context, c *client.Client) error {
			_, err := c.Put(ctx, "k", nil, o...)
			return err
		}
	}
	get := func(o ...client.ReadOption) func(context.Context, *client.Client) error {
		return func(ctx context.Context, c *client.Client) error {
			_, err := c.Get(ctx, "k", o...)
			return err
		}
	}
	for _, test := range []struct {
		name   string
		call   func(ctx context.Context, c *client.Client) error
		served string // empty if it is refused
	}{
		{"a read", get(), "GET /key/k?consistency=linearizable"},
		{"a linearizable read", get(client.Linearizable()), "GET /key/k?consistency=linearizable"},
		{"a read of an old revision", get(client.AtRevision(2)), ""},
		{"a read of another's write", get(client.MinRevision(2)), ""},
		{"a write", put(), "PUT /key/k"},
		{"a creation", put(client.IfAbsent()), "PUT /key/k"},
		{"a write of what was seen", put(client.IfUnchanged(2)), ""},
		{"a write with a lease", put(client.WithLease("4")), ""},
		{"a transaction", func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().If(client.Missing("k")).Then(client.OpDelete("k")).Commit(ctx)
			return err
		}, "POST /txn"},
		{"a transaction over what was seen", func(ctx context.Context, c *client.Client) error {
			_, err := c.Txn().If(client.Unchanged("k", 2)).Commit(ctx)
			return err
		}, ""},
		{"a renewal", func(ctx context.Context, c *client.Client) error {
			_, err := c.KeepLease(ctx, "4")
			return err
		}, ""},
		{"a revocation", func(ctx context.Context, c *client.Client) error {
			_, err := c.RevokeLease(ctx, "4")
			return err
		}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, served := replaced(t, "new")
			began := time.Now()
			err := test.call(t.Context(), c)
			if test.served != "" && (err != nil || !slices.Equal(*served, []string{test.served})) {
				t.Errorf("%s: got %v, and the new cluster served %q", test.name, err, *served)
			}
			if test.served == "" && (!errors.Is(err, client.ErrReplaced) || len(*served) > 0) {
				t.Errorf("%s: got %v, and the new cluster served %q", test.name, err, *served)
			}
			if _, err := c.Put(t.Context(), "k", nil, client.IfUnchanged(3)); err != nil {
				t.Errorf("%s: a write after it: %v", test.name, err)
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s: it took %v", test.name, took)
			}
		})
	}
}

// The cluster's directories may have been restored from copies, in which case it has the same ID.
func TestClusterIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, served := replaced(t, "old")
		began := time.Now()
		if _, err := c.Get(t.Context(), "k", client.MinRevision(8)); !errors.Is(err, client.ErrReplaced) {
			t.Errorf("a read of another's write: %v", err)
		}
		if _, err := c.Get(t.Context(), "k"); err != nil || !slices.Equal(*served, []string{"GET /key/k?consistency=linearizable&min_revision=3"}) {
			t.Errorf("got %v, and the cluster served %q", err, *served)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// The new cluster may have been filled from the one that applied the write.
func TestClusterIsReplacedDuringWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{}}
		n.set("a", of("old", 7, true, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut {
				n.set("a", of("new", 3, true, anything))
				refuses(isUnknown)(w, r)
			}
		}))
		c := n.client(t)
		if _, err := c.Members(t.Context()); err == nil { // it has no body
			t.Error("an empty answer was read")
		}
		if _, err := c.Put(t.Context(), "k", nil); !errors.Is(err, client.ErrUnknownOutcome) || !errors.Is(err, client.ErrReplaced) {
			t.Errorf("got %v", err)
		}
	})
}

func TestClusterIsReplacedDuringListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{}}
		page := says("7", api.Keys{Revision: 7, Cursor: "c"})
		n.set("a", of("old", 7, true, page))
		pages := 0
		for _, err := range n.client(t).List(t.Context(), client.Prefix("")) {
			if pages++; pages == 2 && !errors.Is(err, client.ErrReplaced) || pages == 1 && err != nil || pages > 2 {
				t.Errorf("page %d: %v", pages, err)
			}
			n.set("a", of("new", 9, true, page))
		}
	})
}

// A watch that has reported events ends with its cluster. One that has not starts over at the new
// cluster.
func TestWatchedClusterIsReplaced(t *testing.T) {
	lost := uint64(3)
	for name, then := range map[string]http.HandlerFunc{
		"another cluster":   of("new", 9, true, anything),
		"an older state":    of("old", 3, true, refuses(api.Problem{Status: http.StatusGone, Code: "compacted", NewestRevision: &lost})),
		"told on a stream":  of("old", 3, true, streams(fmt.Sprintf("event: error\ndata: {\"status\":410,\"code\":\"compacted\",\"newest_revision\":%d}\n\n", lost))),
		"by an older node":  olderNode,
		"a cluster, at two": nil,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{}}
			n.set("a", of("old", 7, true, streams(event("7", "k")+"event: error\ndata: {\"status\":503,\"code\":\"shutting_down\"}\n\n")))
			c := n.client(t)
			var events int
			var errs []error
			for _, err := range c.Watch(t.Context(), client.Key("k"), client.AfterRevision(0)) {
				if err != nil {
					errs = append(errs, err)
					continue
				}
				events++
				n.set("a", then)
				if then == nil {
					n.set("b", of("new", 9, true, anything))
				}
			}
			if events != 1 || len(errs) != 1 || !errors.Is(errs[0], client.ErrReplaced) || !errors.Is(errs[0], client.ErrCompacted) {
				t.Errorf("%s: got %d events, then %v", name, events, errs)
			}
			n.set("a", of("newer", 1, true, streams(event("1", "k"))))
			n.set("b", nil)
			for e, err := range c.Watch(t.Context(), client.Key("k"), client.AfterRevision(0)) {
				if err != nil || e.ID != "1" {
					t.Errorf("%s: the next watch: got %+v, %v", name, e, err)
				}
				break
			}
		})
	}
}

func streams(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, text)
	}
}

// olderNode does not report its cluster, and waits for revisions that it does not have.
func olderNode(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/watch" {
		time.Sleep(10 * time.Second) // virtual
		refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "revision_not_reached"})(w, r)
		return
	}
	count := uint64(0)
	says("3", api.Keys{Revision: 3, Count: &count})(w, r)
}

// A lease with the same id in another cluster is a different lease.
func TestLeaseOfAReplacedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{}}
		lease := says("7", api.Lease{ID: "4", TTL: 30})
		n.set("a", of("old", 7, true, lease))
		c := n.client(t)
		l, err := c.GrantLease(t.Context(), 30*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		n.set("a", of("new", 3, true, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/key/k" {
				t.Errorf("the new cluster served %s %s", r.Method, r.URL)
			}
			lease(w, r)
		}))
		if _, err := c.Get(t.Context(), "k"); err != nil { // any call detects the new cluster
			t.Fatal(err)
		}
		synctest.Wait()
		if err := l.Err(); !errors.Is(err, client.ErrLeaseLost) || !errors.Is(err, client.ErrReplaced) {
			t.Errorf("the lease is held: %v", err)
		}
		if err := l.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	})
}

// Endpoints of two clusters cause an error that names them, unless one of the clusters is a remnant
// without a leader.
func TestEndpointsOfTwoClusters(t *testing.T) {
	for _, led := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{}}
			n.set("a", of("one", 7, true, anything))
			c := n.client(t)
			if _, err := c.Members(t.Context()); err != nil {
				t.Fatal(err)
			}
			n.set("b", of("two", 9, led, anything))
			time.Sleep(time.Minute) // virtual time; b is no longer skipped
			n.hosts("")
			failed := 0
			for range 12 {
				_, err := c.Get(t.Context(), "k")
				if err != nil && (!led || !errors.Is(err, client.ErrSeveralClusters)) {
					t.Errorf("the other is led: %v: got %v", led, err)
				}
				if err != nil {
					failed++
				}
			}
			if led == (failed == 0) || !slices.Contains(n.hosts(http.MethodGet), "b") {
				t.Errorf("the other is led: %v: %d reads failed", led, failed)
			}
		})
	}
}

// A write's sequence number in a session may belong to another client in the new cluster.
func TestSessionOfAReplacedCluster(t *testing.T) {
	const callers, writes = 32, 20
	var now atomic.Pointer[http.HandlerFunc]
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { (*now.Load())(w, r) }))
	defer s.Close()
	defer s.CloseClientConnections()
	c, err := client.New([]string{s.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, cluster := range []string{"old", "new"} {
		n := &node{streams: true, seen: map[string]bool{}}
		serve := of(cluster, 8, true, n.ServeHTTP)
		now.Store(&serve)
		s.CloseClientConnections()
		for begun := false; !begun; {
			var wg sync.WaitGroup
			for i := range callers {
				wg.Go(func() {
					for j := range writes {
						if _, err := c.Put(t.Context(), fmt.Sprint(i, j), nil); err != nil && !errors.Is(err, client.ErrUnknownOutcome) {
							t.Errorf("%s: %v", cluster, err)
						}
					}
				})
			}
			wg.Wait()
			n.mu.Lock()
			begun = n.begun
			for identity := range n.seen {
				if cluster == "new" && !begun && strings.HasPrefix(identity, "5/") {
					t.Errorf("a write of the old session came: %s", identity)
				}
			}
			begun = begun || cluster == "new" // whether it has a session yet is random
			n.mu.Unlock()
		}
	}
}
