package client_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

var (
	noLeader  = api.Problem{Status: http.StatusServiceUnavailable, Code: "no_leader"}
	isUnknown = api.Problem{Status: http.StatusGatewayTimeout, Code: "outcome_unknown", Outcome: "unknown"}
	written   = api.WriteResponse{Revision: 8}
)

// A write that may have been applied is retried with the same idempotency key, so that it is applied
// once.
func TestWriteIsRepeatedWithItsKey(t *testing.T) {
	for name, first := range map[string]http.HandlerFunc{
		"unknown outcome": refuses(isUnknown),
		"no leader":       refuses(noLeader),
		"no answer":       hangs,
		"a proxy's error": refuses(api.Problem{Status: http.StatusBadGateway}),
	} {
		synctest.Test(t, func(t *testing.T) {
			var keys []string
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				keys = append(keys, r.Header.Get(api.HeaderIdempotencyKey))
				if len(keys) < 3 {
					first(w, r)
					return
				}
				says("8", written)(w, r)
			})}}
			c := n.client(t)
			for range 2 {
				if w, err := c.Put(t.Context(), "k", nil); err != nil || w.Revision != 8 {
					t.Errorf("%s: got %+v, %v", name, w, err)
				}
			}
			if len(keys) != 4 || keys[0] == "" || keys[0] != keys[1] || keys[1] != keys[2] || keys[2] == keys[3] {
				t.Errorf("%s: the writes had the keys %q, want one for each", name, keys)
			}
		})
	}
}

// counted counts the requests that a client sends.
type counted struct {
	http.RoundTripper
	sent atomic.Int32
}

func (c *counted) RoundTrip(r *http.Request) (*http.Response, error) {
	c.sent.Add(1)
	return c.RoundTripper.RoundTrip(r)
}

// If net/http resent a write on its own, a node that died after applying the first attempt would look
// like one that was never reached.
func TestOnlyTheClientRepeatsWrites(t *testing.T) {
	var arrived atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if arrived.Add(1) == 2 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set(api.HeaderNode, "a")
		says("8", written)(w, r)
	}))
	defer node.Close()
	transport := &counted{RoundTripper: &http.Transport{}}
	c, err := client.New([]string{node.URL}, client.Options{Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second call reuses the first's connection, which breaks
		if _, err := c.Put(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
	}
	if sent, arrived := transport.sent.Load(), arrived.Load(); arrived > sent {
		t.Errorf("%d requests came of the %d that were sent", arrived, sent)
	}
}

func TestCallsRespectTimeouts(t *testing.T) {
	for _, test := range []struct {
		name  string
		serve http.HandlerFunc
		want  error
	}{
		{"no node", nil, client.ErrUnavailable},
		{"no leader", refuses(noLeader), client.ErrUnavailable},
		{"no answer", hangs, client.ErrUnknownOutcome},
		{"unknown outcome", refuses(isUnknown), client.ErrUnknownOutcome},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &network{nodes: map[string]http.HandlerFunc{"a": test.serve, "b": test.serve, "c": test.serve}}
			c, start := n.client(t), time.Now()
			_, err := c.Put(t.Context(), "k", nil)
			if took := time.Since(start); !errors.Is(err, test.want) || !errors.Is(err, context.DeadlineExceeded) || took != 30*time.Second {
				t.Errorf("%s: a write ended after %v with %v", test.name, took, err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			start = time.Now()
			_, err = c.Get(ctx, "k")
			if took := time.Since(start); !errors.Is(err, client.ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) || took != time.Second {
				t.Errorf("%s: a read ended after %v with %v", test.name, took, err)
			}
			cancel()
			n.hosts("")
			if _, err := c.Put(ctx, "k", nil); !errors.Is(err, client.ErrUnavailable) || len(n.asked) > 0 {
				t.Errorf("%s: a write that was given up before it began: %v", test.name, err)
			}
		})
	}
}

// The reason for refusing a retry may no longer hold when an earlier attempt arrives.
func TestRefusalAfterLostAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conflict := api.Problem{Status: http.StatusPreconditionFailed, Code: "precondition_failed"}
		n := &network{nodes: map[string]http.HandlerFunc{"a": refuses(conflict)}}
		c := n.client(t)
		if _, err := c.Put(t.Context(), "k", nil, client.IfAbsent()); !errors.Is(err, client.ErrConflict) || errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("the first try was refused: %v", err)
		}
		tries := 0
		n.set("a", member("leader", func(w http.ResponseWriter, r *http.Request) {
			if tries++; tries == 1 {
				hangs(w, r)
				return
			}
			refuses(conflict)(w, r)
		}))
		if _, err := c.Put(t.Context(), "k", nil, client.IfAbsent()); !errors.Is(err, client.ErrConflict) || !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("the second try was refused, and the first is lost: %v", err)
		}
	})
}

// A cluster that counts its responses remembers a failed condition, but no other refusal.
func TestConflictSettlesLostAttempt(t *testing.T) {
	for code, unknown := range map[string]bool{"precondition_failed": false, "changed": true} {
		synctest.Test(t, func(t *testing.T) {
			var tried atomic.Bool
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				if !tried.Swap(true) {
					hangs(w, r)
					return
				}
				w.Header().Set(api.HeaderAnswered, "7")
				refuses(api.Problem{Status: http.StatusPreconditionFailed, Code: code})(w, r)
			})}}
			_, err := n.client(t).Put(t.Context(), "k", nil, client.IfUnchanged(3))
			if !errors.Is(err, client.ErrConflict) || errors.Is(err, client.ErrUnknownOutcome) != unknown {
				t.Errorf("%s: got %v, want a conflict, with an unknown outcome: %t", code, err, unknown)
			}
		})
	}
}

// Writes go to the leader, and find its successor.
func TestLeaderIsFound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		write := says("8", written)
		n := &network{nodes: map[string]http.HandlerFunc{
			"a": member("follower", write), "b": member("leader", write), "c": member("follower", write),
		}}
		c := n.client(t)
		put := func(want ...string) {
			t.Helper()
			for range want {
				if _, err := c.Put(t.Context(), "k", nil); err != nil {
					t.Fatal(err)
				}
			}
			if got := n.hosts(http.MethodPut); !slices.Equal(got, want) {
				t.Errorf("the writes went to %v, want %v", got, want)
			}
		}
		put("b", "b")

		// b transfers leadership, and forwards one write.
		n.set("c", member("leader", write))
		n.set("b", member("follower", func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set(api.HeaderNode, "c")
			write(w, r)
		}))
		put("b", "c", "c")

		// c dies.
		n.set("c", nil)
		n.set("a", member("leader", write))
		if _, err := c.Put(t.Context(), "k", nil); err != nil {
			t.Fatal(err)
		}
		if got := n.hosts(http.MethodPut); !slices.Equal(got, []string{"c", "a"}) {
			t.Errorf("the write went to %v, want c, then a", got)
		}
	})
}

// A leader that is not an endpoint is reached through the nodes that name it.
func TestRefusedWriteIsSentToLeader(t *testing.T) {
	for _, status := range []int{http.StatusTemporaryRedirect, http.StatusMisdirectedRequest} {
		synctest.Test(t, func(t *testing.T) {
			elsewhere := member("follower", refuses(api.Problem{Status: status, Code: "not_leader", Leader: &api.Node{ID: "d", HTTPAddr: "d"}}))
			n := &network{nodes: map[string]http.HandlerFunc{"a": elsewhere, "b": elsewhere, "c": elsewhere, "d": says("8", written)}}
			c := n.client(t)
			for range 3 {
				if _, err := c.Put(t.Context(), "k", nil); err != nil {
					t.Fatal(err)
				}
			}
			if got := n.hosts(http.MethodPut); len(got) != 4 || !slices.Equal(got[1:], []string{"d", "d", "d"}) {
				t.Errorf("%d: the writes went to %v, want one detour, then d", status, got)
			}
		})
	}
}

// Reads are spread over the nodes, and skip one that has just failed.
func TestReadsAreSpread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := says("8", struct{}{})
		n := &network{nodes: map[string]http.HandlerFunc{"a": read, "b": read, "c": read}}
		c := n.client(t)
		count := func() map[string]int {
			t.Helper()
			for range 6 {
				if _, err := c.Get(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
			}
			asked := map[string]int{}
			for _, host := range n.hosts(http.MethodGet) {
				asked[host]++
			}
			return asked
		}
		count() // the first read also compares the endpoints
		if got := count(); got["a"] != 2 || got["b"] != 2 || got["c"] != 2 {
			t.Errorf("six reads went to %v", got)
		}
		n.set("b", nil)
		if got := count(); got["b"] != 1 || got["a"]+got["c"] != 6 {
			t.Errorf("with b down, six reads went to %v", got)
		}
		n.set("b", read)
		time.Sleep(time.Minute) // virtual
		if got := count(); got["b"] != 2 {
			t.Errorf("with b back, six reads went to %v", got)
		}
	})
}

// After a recovery from an older state, the revision that a client has seen is never reached again.
func TestReadsContinueAfterRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"a": says("7", struct{}{})}}
		c := n.client(t)
		if _, err := c.Members(t.Context()); err != nil {
			t.Fatal(err)
		}
		recovered := func(w http.ResponseWriter, r *http.Request) {
			count, revision := uint64(0), r.URL.Query().Get("min_revision")
			if revision != "" && revision != "3" {
				hangs(w, r)
				return
			}
			says("3", api.Keys{Revision: 3, Count: &count})(w, r)
		}
		n.set("a", recovered)
		for _, within := range []time.Duration{10 * time.Second, time.Second} {
			start := time.Now()
			if _, err := c.Get(t.Context(), "min_revision=7"); err != nil || time.Since(start) > within {
				t.Errorf("a read took %v, %v", time.Since(start), err)
			}
		}
	})
}

var isForgotten = api.Problem{Status: http.StatusUnprocessableEntity, Code: "idempotency_key_expired"}

// A write is not retried if its first attempt may have been applied and forgotten. A write that is
// known to be new is retried with the position from the refusal.
func TestForgottenWrites(t *testing.T) {
	for _, test := range []struct {
		name    string
		answers []http.HandlerFunc
		after   []string // what each attempt sent; "none" for one without a key
		want    error
	}{
		{"a new client", []http.HandlerFunc{refuses(isForgotten), says("8", written), says("9", written)}, []string{"0", "1", "2"}, nil},
		{"after a lost answer", []http.HandlerFunc{refuses(isUnknown), refuses(isForgotten)}, []string{"0", "0"}, client.ErrUnknownOutcome},
		{"a cluster that remembers nothing", []http.HandlerFunc{refuses(isForgotten), refuses(isForgotten), refuses(isForgotten), refuses(isUnknown)}, []string{"0", "1", "2", "none"}, client.ErrUnknownOutcome},
	} {
		synctest.Test(t, func(t *testing.T) {
			var after []string
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				said := r.Header.Get(api.HeaderAnswered)
				if r.Header.Get(api.HeaderIdempotencyKey) == "" {
					said = "none"
				}
				after = append(after, said)
				if len(after) > len(test.answers) {
					t.Errorf("%s: there is a try too many", test.name)
					return
				}
				w.Header().Set(api.HeaderAnswered, string(rune('0'+len(after))))
				test.answers[len(after)-1](w, r)
			})}}
			c := n.client(t)
			_, err := c.Put(t.Context(), "k", nil)
			if err == nil {
				_, err = c.Put(t.Context(), "k", nil)
			}
			if !errors.Is(err, test.want) || !slices.Equal(after, test.after) {
				t.Errorf("%s: got %v after tries that said %q, want %v and %q", test.name, err, after, test.want, test.after)
			}
		})
	}
}

func TestLargeWriteOnThinLinkIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		thin := member("leader", func(w http.ResponseWriter, r *http.Request) {
			select {
			case <-time.After(12 * time.Second):
				says("8", written)(w, r)
			case <-r.Context().Done():
			}
		})
		n := &network{nodes: map[string]http.HandlerFunc{"a": thin}}
		_, err := n.client(t).Put(t.Context(), "k", make([]byte, 700_000))
		if sent := n.hosts(http.MethodPut); err != nil || len(sent) != 1 {
			t.Errorf("got %v after attempts at %q, want one that succeeds", err, sent)
		}
	})
}
