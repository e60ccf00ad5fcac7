package examples

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// startFollowing follows app/, and returns a function that checks the next state.
func startFollowing(t *testing.T, c *client.Client) (expect func(map[string]string)) {
	t.Helper()
	applied := make(chan map[string]string, 100)
	start(t, func(ctx context.Context) {
		for state, err := range recipes.Follow(ctx, c, "app/") {
			if err != nil {
				t.Error(err)
			}
			applied <- state.Values
		}
	})
	return func(want map[string]string) {
		t.Helper()
		if got := receive(t, applied); !maps.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
	}
}

func TestFollowAppliesWholeTransactions(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	put(t, c, "app/a", "1")
	expect := startFollowing(t, c)
	expect(map[string]string{"a": "1"})
	put(t, c, "app/a", "2", "app/b", "2")
	expect(map[string]string{"a": "2", "b": "2"})
	put(t, c, "app/a", "3", "other", "3") // its last change is outside the prefix
	expect(map[string]string{"a": "3", "b": "2"})
	remove(t, c, "app/a")
	expect(map[string]string{"b": "2"})
}

func TestFollowSurvivesCutAndCompaction(t *testing.T) {
	t.Parallel()
	addr, c := newNode(t)
	var network link
	expect := startFollowing(t, connect(t, addr, network.transport()))
	expect(nil)

	network.cut()
	put(t, c, "app/a", "1")
	network.repair()
	expect(map[string]string{"a": "1"})

	network.cut()
	remove(t, c, "app/a")
	put(t, c, "app/b", "1")
	if err := c.Compact(t.Context(), put(t, c, "app/b", "2")); err != nil {
		t.Fatal(err)
	}
	network.repair()
	expect(map[string]string{"b": "2"})
	put(t, c, "app/b", "3")
	expect(map[string]string{"b": "3"})
}

func TestFollowSurvivesRestore(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	put(t, c, "app/a", "1")
	var backup bytes.Buffer
	if _, err := c.Backup(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}
	put(t, c, "app/a", "2", "app/b", "2")
	expect := startFollowing(t, c)
	expect(map[string]string{"a": "2", "b": "2"})

	if _, err := c.Restore(t.Context(), &backup, client.RestoreOptions{}); err != nil {
		t.Fatal(err)
	}
	expect(map[string]string{"a": "1"})
	put(t, c, "app/c", "3")
	expect(map[string]string{"a": "1", "c": "3"})
}

func TestFollowSurvivesReplacedCluster(t *testing.T) {
	t.Parallel()
	addr := freeAddr(t)
	stopNode := startNode(t, addr)
	put(t, connect(t, addr, nil), "app/old", "1")
	var network link
	expect := startFollowing(t, connect(t, addr, network.transport()))
	expect(map[string]string{"old": "1"})

	network.cut()
	stopNode()
	startNode(t, addr)
	put(t, connect(t, addr, nil), "app/new", "1")
	network.repair()
	expect(map[string]string{"new": "1"})
}

func TestReloadConfig(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	var current atomic.Pointer[config]
	put(t, c, "config/shop/database", "db1", "config/shop/pool-size", "10")
	start(t, func(ctx context.Context) { reloadConfig(ctx, c, &current) })
	eventually(t, "the first configuration is loaded", func() bool { return current.Load() != nil })

	put(t, c, "config/shop/pool-size", "many")
	put(t, c, "config/shop/database", "db2")
	put(t, c, "config/shop/pool-size", "20")
	eventually(t, "the last configuration is loaded", func() bool {
		got, first, last := *current.Load(), config{"db1", 10}, config{"db2", 20}
		if got != first && got != last {
			t.Fatalf("got %v, want %v or %v", got, first, last)
		}
		return got == last
	})
}

const instance, instanceAddr = "services/checkout/web1", "10.0.3.7:8080"

func TestRegisterSurvivesLostLease(t *testing.T) {
	t.Parallel()
	addr, c := newNode(t)
	var network link
	own := connect(t, addr, network.transport())
	start(t, func(ctx context.Context) { register(ctx, own, instance, instanceAddr, 2*time.Second) })
	registered := func() bool { return get(t, c, instance) == instanceAddr }
	eventually(t, "the instance is registered", registered)
	network.cut()
	eventually(t, "the lease expires", func() bool { return !registered() })
	network.repair()
	eventually(t, "the instance is registered again", registered)
}

func TestRegisterDeletesKeyOnShutdown(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	stop := start(t, func(ctx context.Context) { register(ctx, c, instance, instanceAddr, time.Hour) })
	eventually(t, "the instance is registered", func() bool { return get(t, c, instance) == instanceAddr })
	stop()
	if got := get(t, c, instance); got != "" {
		t.Errorf("got %q after the shutdown, want no key", got)
	}
}

func TestRestockLosesNoDelivery(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	var deliveries sync.WaitGroup
	for range 12 {
		deliveries.Go(func() {
			if err := restock(t.Context(), c, "teapot", 2); err != nil {
				t.Error(err)
			}
		})
	}
	deliveries.Wait()
	if got := get(t, c, "stock/teapot"); got != "24" {
		t.Errorf("got a stock of %s, want 24", got)
	}
}

func TestUpdateStartsOverWhenLeaseEnds(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	lease, err := c.GrantLease(t.Context(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(t.Context(), "k", []byte("old"), client.WithLease(lease.ID())); err != nil {
		t.Fatal(err)
	}
	got, err := recipes.Update(t.Context(), c, "k", func(old []byte, exists bool) ([]byte, error) {
		if exists {
			return old, lease.Close()
		}
		return []byte("new"), nil
	})
	if err != nil || string(got.Value) != "new" {
		t.Errorf("got %q, %v, want new", got.Value, err)
	}
}

func TestWithLockExcludesOthers(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	try := func(ctx context.Context) error {
		lock, err := recipes.TryAcquire(ctx, c, "report", recipes.Options{})
		if err != nil {
			return err
		}
		return lock.Release()
	}
	if err := withLock(t.Context(), c, try); !errors.Is(err, recipes.ErrHeld) {
		t.Errorf("during the work: got %v, want %v", err, recipes.ErrHeld)
	}
	if err := try(t.Context()); err != nil {
		t.Errorf("after the work: %v", err)
	}
}

func TestReserveNeverOversells(t *testing.T) {
	t.Parallel()
	_, c := newNode(t)
	put(t, c, "stock/teapot", "5")
	var sold atomic.Int32
	var buyers sync.WaitGroup
	for i := range 24 {
		buyers.Go(func() {
			// Each order is sent twice.
			if err := reserve(t.Context(), c, "teapot", fmt.Sprint(i/2)); err == nil {
				sold.Add(1)
			} else if !errors.Is(err, errSoldOut) {
				t.Error(err)
			}
		})
	}
	buyers.Wait()
	orders, _, err := c.Count(t.Context(), client.Prefix("orders/"))
	if left := get(t, c, "stock/teapot"); err != nil || sold.Load() != 10 || orders != 5 || left != "0" {
		t.Errorf("got %d successes, %d orders, %s left, error %v; want 10, 5, 0", sold.Load(), orders, left, err)
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestReserveAfterUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, leftAfterLoss := range map[string]string{"request": "1", "response": "0"} {
		t.Run("lost "+name, func(t *testing.T) {
			t.Parallel()
			addr, c := newNode(t)
			put(t, c, "stock/teapot", "1")
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			direct := new(link).transport()
			lossy := connect(t, addr, roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if r.URL.Path != "/txn" {
					return direct.RoundTrip(r)
				}
				defer giveUp()
				if name == "response" {
					if resp, err := direct.RoundTrip(r); err == nil {
						_ = resp.Body.Close()
					}
				}
				return nil, errors.New("connection reset")
			}))
			err := reserve(ctx, lossy, "teapot", "1042")
			if left := get(t, c, "stock/teapot"); !errors.Is(err, client.ErrUnknownOutcome) || left != leftAfterLoss {
				t.Fatalf("got %v and %s left, want an unknown outcome and %s", err, left, leftAfterLoss)
			}
			err = reserve(t.Context(), c, "teapot", "1042")
			if left := get(t, c, "stock/teapot"); err != nil || left != "0" {
				t.Errorf("the second call: got %v and %s left, want no error and 0", err, left)
			}
		})
	}
}

func TestLeadFencesDeposedLeader(t *testing.T) {
	t.Parallel()
	addr, c := newNode(t)
	type term struct {
		address    string
		leadership *recipes.Leadership
		ended      <-chan struct{}
	}
	terms := make(chan term, 10)
	campaign := func(c *client.Client, address string) (stop func()) {
		return start(t, func(ctx context.Context) {
			lead(ctx, c, address, func(ctx context.Context, l *recipes.Leadership) error {
				terms <- term{address, l, ctx.Done()}
				<-ctx.Done()
				return context.Cause(ctx)
			})
		})
	}
	var network link
	campaign(connect(t, addr, network.transport()), "web1")
	first := receive(t, terms)
	if err := assign(t.Context(), c, first.leadership, "invoices", "worker1"); err != nil {
		t.Fatal(err)
	}

	// The lease ends while the leader cannot know, as if its process were paused.
	network.cut()
	leases, err := c.Leases(t.Context())
	if err != nil || len(leases) != 1 {
		t.Fatalf("got %v, %v, want one lease", leases, err)
	}
	stopSecond := campaign(c, "web2")
	if _, err := c.RevokeLease(t.Context(), leases[0].ID); err != nil {
		t.Fatal(err)
	}
	second := receive(t, terms)
	if second.address != "web2" || second.leadership.Token() <= first.leadership.Token() {
		t.Fatalf("got %s with token %d, want web2 with more than %d", second.address, second.leadership.Token(), first.leadership.Token())
	}
	err = assign(t.Context(), c, first.leadership, "invoices", "worker2")
	if got := get(t, c, "assignments/invoices"); !errors.Is(err, errNotLeader) || got != "worker1" {
		t.Errorf("the deposed leader: got %v and %s, want %v and worker1", err, got, errNotLeader)
	}

	network.repair()
	receive(t, first.ended)
	stopSecond()
	if third := receive(t, terms); third.address != "web1" {
		t.Errorf("got the leader %s, want web1 again", third.address)
	}
}
