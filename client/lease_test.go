package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/fake"
)

func clientOf(t *testing.T, s *fake.Store) *client.Client {
	t.Helper()
	c, err := client.New([]string{"a", "b"}, client.Options{Transport: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// leased grants a lease with a key.
func leased(t *testing.T, c *client.Client, ttl time.Duration) *client.Lease {
	t.Helper()
	l, err := c.GrantLease(t.Context(), ttl)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), "k", nil, client.WithLease(l.ID())); err != nil {
		t.Fatal(err)
	}
	return l
}

func refuse(*http.Request) error { return errors.New("connection refused") }

func neverAnswer(r *http.Request) error {
	<-r.Context().Done()
	return r.Context().Err()
}

func TestLeaseIsKeptUntilClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c := clientOf(t, s)
		for _, outage := range []func(*http.Request) error{nil, refuse, neverAnswer} {
			l := leased(t, c, 10*time.Second)
			for range 20 {
				time.Sleep(time.Minute)
				s.Intercept(outage)
				time.Sleep(4 * time.Second) // as long as an election
				s.Intercept(nil)
			}
			if err := l.Err(); err != nil || !s.Has("k") {
				t.Errorf("after 20 minutes: %v; the key is there: %v", err, s.Has("k"))
			}
			if err := l.Close(); err != nil || s.Has("k") || !errors.Is(l.Err(), context.Canceled) {
				t.Errorf("closed: %v, then %v; the key is there: %v", err, l.Err(), s.Has("k"))
			}
			if err := l.Close(); err != nil {
				t.Errorf("closed again: %v", err)
			}
		}
	})
}

// A 10-second lease survives an election, even one that begins at a renewal. The remaining time must go
// to another attempt, and not to a backoff or a search for the leader.
func TestLeaseSurvivesElection(t *testing.T) {
	for name, outage := range map[string]func(*http.Request) error{"refused": refuse, "no answer": neverAnswer} {
		synctest.Test(t, func(t *testing.T) {
			s := fake.New()
			l := leased(t, clientOf(t, s), 10*time.Second)
			for range 100 {
				s.Intercept(func(r *http.Request) error {
					s.Intercept(outage)
					time.AfterFunc(4*time.Second, func() { s.Intercept(nil) })
					return outage(r)
				})
				time.Sleep(20 * time.Second)
			}
			if err := l.Err(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			l.Detach()
		})
	}
}

// A lease's holder is notified before the lease can expire, whenever and however renewals begin to
// fail, but not much earlier.
func TestLeaseLossIsReportedInTime(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 10 * time.Second, time.Hour} {
		for name, outage := range map[string]func(*http.Request) error{"refused": refuse, "no answer": neverAnswer} {
			for begin := range 5 {
				synctest.Test(t, func(t *testing.T) {
					s := fake.New()
					l := leased(t, clientOf(t, s), ttl)
					work := l.Context(t.Context())
					time.Sleep(ttl * time.Duration(begin) / 5)
					s.Intercept(outage)
					<-work.Done()
					if left := time.Until(l.Until()); !s.Has("k") || left <= 0 || left > ttl/5 {
						t.Errorf("%v, %s: told with %v left; the key is there: %v", ttl, name, left, s.Has("k"))
					}
					if !errors.Is(context.Cause(work), client.ErrLeaseLost) || !errors.Is(l.Err(), client.ErrLeaseLost) {
						t.Errorf("%v, %s: the context ended with %v, the lease with %v", ttl, name, context.Cause(work), l.Err())
					}
					s.Intercept(nil)
					time.Sleep(2 * ttl)
					if s.Has("k") {
						t.Errorf("%v, %s: the lost lease was renewed", ttl, name)
					}
				})
			}
		}
	}
}

func TestLeaseRevokedByAnotherClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c := clientOf(t, s)
		l := leased(t, c, 10*time.Second)
		if _, err := c.RevokeLease(t.Context(), l.ID()); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		<-l.Done()
		if took := time.Since(start); took > 4*time.Second || !errors.Is(l.Err(), client.ErrLeaseLost) || !errors.Is(l.Err(), client.ErrLeaseNotFound) {
			t.Errorf("told after %v: %v", took, l.Err())
		}
		if left := time.Until(l.Until()); left > 0 {
			t.Errorf("it has ended, and is said to last for %v more", left)
		}
		if _, err := c.KeepLease(t.Context(), l.ID()); !errors.Is(err, client.ErrLeaseNotFound) {
			t.Errorf("it was taken up again: %v", err)
		}
	})
}

// A detached lease expires, unless another client takes it over.
func TestDetachedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		first := leased(t, clientOf(t, s), 10*time.Second)
		first.Detach()
		second, err := clientOf(t, s).KeepLease(t.Context(), first.ID())
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if second.Err() != nil || !s.Has("k") || second.TTL() != 10*time.Second {
			t.Errorf("it was not taken up: %v", second.Err())
		}
		second.Detach()
		time.Sleep(11 * time.Second)
		if s.Has("k") {
			t.Error("it does not run out")
		}
	})
}

// A late response says nothing about the lease's remaining time.
func TestSlowGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c := clientOf(t, s)
		s.Intercept(func(r *http.Request) error {
			if r.URL.Path == "/leases" {
				time.AfterFunc(time.Millisecond, func() { s.Intercept(nil) })
				return neverAnswer(r)
			}
			return nil
		})
		l, err := c.GrantLease(t.Context(), 2*time.Second) // the second try succeeds, after 3 s
		if err != nil || time.Until(l.Until()) != 2*time.Second {
			t.Fatalf("got a lease for %v, %v", time.Until(l.Until()), err)
		}
		l.Detach()
		if _, err := c.GrantLease(t.Context(), 0); err == nil {
			t.Error("a lease of no time was granted")
		}
	})
}

// The cluster counts from when it gets a request. A holder that counted from the response could outlive
// its lock.
func TestLeaseCountsFromRequest(t *testing.T) {
	const ttl = 30 * time.Second
	for name, begin := range map[string]func(context.Context, *client.Client) (*client.Lease, error){
		"GrantLease": func(ctx context.Context, c *client.Client) (*client.Lease, error) { return c.GrantLease(ctx, ttl) },
		"KeepLease":  func(ctx context.Context, c *client.Client) (*client.Lease, error) { return c.KeepLease(ctx, "1") },
	} {
		synctest.Test(t, func(t *testing.T) {
			var expiry atomic.Pointer[time.Time]
			n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
				expiry.Store(new(time.Now().Add(ttl)))
				time.Sleep(400 * time.Millisecond)
				says("1", api.Lease{ID: "1", TTL: uint64(ttl / time.Second)})(w, r)
			})}}
			l, err := begin(t.Context(), n.client(t))
			if err != nil {
				t.Fatal(err)
			}
			defer l.Detach()
			for start := time.Now(); time.Since(start) < 2*ttl; time.Sleep(time.Second) {
				if excess := l.Until().Sub(*expiry.Load()); excess > 0 || l.Err() != nil {
					t.Fatalf("%v after %s: the holder's lease ends %v after the cluster's; error %v", time.Since(start), name, excess, l.Err())
				}
			}
		})
	}
}

func TestShortLeaseOfDistantCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &network{nodes: map[string]http.HandlerFunc{"a": member("leader", func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(480 * time.Millisecond)
			says("1", api.Lease{ID: "1", TTL: 2})(w, r)
		})}}
		l, err := n.client(t).GrantLease(t.Context(), 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Detach()
		if time.Sleep(time.Minute); l.Err() != nil {
			t.Error(l.Err())
		}
	})
}

func TestRenewalsAreSentTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c := clientOf(t, s)
		for range 100 {
			defer leased(t, c, 6*time.Second).Detach()
			time.Sleep(time.Millisecond)
		}
		sent := make(chan time.Time, 1000)
		s.Intercept(func(r *http.Request) error {
			if strings.HasSuffix(r.URL.Path, "/keepalive") {
				sent <- time.Now()
			}
			return nil
		})
		time.Sleep(2500 * time.Millisecond)
		renewals, times := len(sent), map[time.Time]bool{}
		for range renewals {
			times[<-sent] = true
		}
		if renewals != 100 || len(times) < 2 || len(times) > 7 {
			t.Errorf("%d renewals were sent at %d times, want 100 at a few", renewals, len(times))
		}
	})
}
