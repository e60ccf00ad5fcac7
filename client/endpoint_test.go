package client_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// longest returns the duration of the slowest of several calls, made a second apart.
func longest(calls int, call func()) (slowest time.Duration) {
	for range calls {
		start := time.Now()
		call()
		slowest = max(slowest, time.Since(start))
		time.Sleep(time.Second)
	}
	return slowest
}

// An unresponsive machine delays only one call.
func TestSilentNodeIsWaitedForOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := member("follower", says("8", struct{}{}))
		n := &network{nodes: map[string]http.HandlerFunc{"a": read, "b": hangs, "c": read}}
		c := n.client(t)
		get := func() {
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
		}
		if took := longest(3, get); took < time.Second {
			t.Fatalf("no read met the silent node: the slowest took %v", took)
		}
		if took := longest(100, get); took > 0 {
			t.Errorf("a later read took %v", took)
		}
		n.set("b", read)
		time.Sleep(10 * time.Second)
		n.hosts("")
		longest(3, get)
		if hosts := n.hosts(http.MethodGet); len(hosts) != 3 || hosts[0] == hosts[1] || hosts[1] == hosts[2] || hosts[2] == hosts[0] {
			t.Errorf("with all nodes back, three reads went to %v", hosts)
		}
	})
}

// The same holds for a former leader, even if the program's deadline is shorter than the client's
// timeout.
func TestSilentLeaderIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		write := says("8", written)
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", write), "b": member("follower", write), "c": member("follower", write)}}
		c := n.client(t)
		put := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			_, err := c.Put(ctx, "k", nil)
			return err
		}
		if err := put(); err != nil {
			t.Fatal(err)
		}
		n.set("a", hangs)
		if err := put(); !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("the leader is silent: %v", err)
		}
		n.set("b", member("leader", write))
		time.Sleep(3 * time.Second)
		if err := put(); err != nil {
			t.Errorf("there has been another leader for a while: %v", err)
		}
	})
}

// A node without a leader responds to probes, but reads time out there. The client rarely retries it.
func TestNodeThatIsNotReadyIsAvoided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		read := member("follower", says("8", struct{}{}))
		cutOff := func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/readyz" {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			member("follower", hangs)(w, r)
		}
		c := (&network{nodes: map[string]http.HandlerFunc{"a": read, "b": cutOff, "c": read}}).client(t)
		const reads, pause = 1000, 100 * time.Millisecond
		began := time.Now()
		for range reads {
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(pause)
		}
		if waited := time.Since(began) - reads*pause; waited > reads*pause/5 {
			t.Errorf("reads waited for %v in %v", waited, reads*pause)
		}
	})
}

// An overloaded node gets no requests for as long as it asks.
func TestBusyNodeIsAvoided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := time.Now().Add(5 * time.Second)
		tries := 0
		busy := member("leader", func(w http.ResponseWriter, r *http.Request) {
			if tries++; time.Now().Before(free) {
				w.Header().Set("Retry-After", "4")
				refuses(api.Problem{Status: http.StatusServiceUnavailable, Code: "busy"})(w, r)
				return
			}
			says("8", written)(w, r)
		})
		c := (&network{nodes: map[string]http.HandlerFunc{"a": busy}}).client(t)
		if _, err := c.Put(t.Context(), "k", nil); err != nil || tries > 3 {
			t.Errorf("after %d tries: %v", tries, err)
		}

		// A call does not wait for a retry that would miss its deadline.
		free, tries = time.Now().Add(time.Hour), 0
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		_, err := c.Put(ctx, "k", nil)
		var refused *client.Error
		if !errors.Is(err, client.ErrUnavailable) || !errors.As(err, &refused) || refused.RetryAfter != 4*time.Second || time.Since(start) > 0 || tries != 1 {
			t.Errorf("after %d tries and %v: %v", tries, time.Since(start), err)
		}

		// Reads go to another node immediately.
		n := &network{nodes: map[string]http.HandlerFunc{"a": busy, "b": says("8", struct{}{}), "c": busy}}
		c = n.client(t)
		if took := longest(20, func() {
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
		}); took > 100*time.Millisecond {
			t.Errorf("a read took %v", took)
		}
	})
}
