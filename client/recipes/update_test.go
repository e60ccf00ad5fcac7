package recipes_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// appendPlus appends a plus to the key k. It calls meanwhile after the first read.
func appendPlus(t *testing.T, c *client.Client, meanwhile func()) (client.Value, error) {
	t.Helper()
	meanwhile = sync.OnceFunc(meanwhile)
	return recipes.Update(t.Context(), c, "k", func(old []byte, exists bool) ([]byte, error) {
		if exists != (len(old) > 0) {
			t.Errorf("got the value %q, and exists is %v", old, exists)
		}
		meanwhile()
		return append(old, '+'), nil
	})
}

func wantValue(t *testing.T, c *client.Client, want string) {
	t.Helper()
	if got, err := c.Get(t.Context(), "k"); err != nil || string(got.Value) != want {
		t.Errorf("got %q, %v, want %q", got.Value, err, want)
	}
}

func TestUpdateLosesNoChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		var writers sync.WaitGroup
		for range 20 {
			c, _ := connect(t, s)
			writers.Go(func() {
				for range 2 {
					v, err := appendPlus(t, c, func() { time.Sleep(time.Second) })
					if err != nil || v.ModRevision != uint64(len(v.Value)) {
						t.Errorf("got %+v, %v, want one plus for each revision", v, err)
					}
				}
			})
		}
		writers.Wait()
		c, _ := connect(t, s)
		wantValue(t, c, strings.Repeat("+", 40))
	})
}

func TestUpdateLetsChangeModifyItsArgument(t *testing.T) {
	s := fake.New()
	c, _ := connect(t, s)
	put(t, c, "k", "1")
	called := false
	_, err := recipes.Update(t.Context(), c, "k", func(old []byte, _ bool) ([]byte, error) {
		if called {
			return nil, errors.New("it started over without another writer")
		}
		called = true
		old[0]++
		return old, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	wantValue(t, c, "2")
}

func TestUpdateKeepsLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		lease, err := c.GrantLease(t.Context(), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Put(t.Context(), "k", []byte("a"), client.WithLease(lease.ID())); err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{1, 1 << 20} { // a large value does not go in a transaction
			if _, err := recipes.Update(t.Context(), c, "k", func([]byte, bool) ([]byte, error) { return make([]byte, size), nil }); err != nil {
				t.Fatal(err)
			}
		}
		if err := lease.Close(); err != nil || s.Has("k") {
			t.Errorf("the key has outlived its lease, whose revocation returned %v", err)
		}
	})
}

func TestUpdateReturnsErrorOfChange(t *testing.T) {
	s := fake.New()
	c, _ := connect(t, s)
	_, err := recipes.Update(t.Context(), c, "k", func([]byte, bool) ([]byte, error) { return []byte("a"), client.ErrConflict })
	if !errors.Is(err, client.ErrConflict) || s.Has("k") {
		t.Errorf("got %v, want %v and no key", err, client.ErrConflict)
	}
}

// The key has the same revision in the new cluster.
func TestUpdateStartsOverInReplacedCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		put(t, c, "k", "old")
		_, err := appendPlus(t, c, func() {
			replace(t, s, c)
			put(t, c, "k", "new")
		})
		if err != nil {
			t.Fatal(err)
		}
		wantValue(t, c, "new+")
	})
}

func TestUpdateStartsOverAfterRestore(t *testing.T) {
	s := fake.New()
	c, _ := connect(t, s)
	put(t, c, "k", "old")
	if _, err := appendPlus(t, c, func() { s.Restore("k", "new") }); err != nil {
		t.Fatal(err)
	}
	wantValue(t, c, "new+")
}

// The store forgets idempotency keys, so a retry conflicts with the attempt that was applied.
func TestUpdateStopsAtUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		s.Intercept(func(r *http.Request) error {
			if r.Method != http.MethodPut {
				return nil
			}
			s.Intercept(nil)
			if resp, err := s.RoundTrip(r); err == nil {
				_ = resp.Body.Close()
			}
			return errors.New("connection reset")
		})
		if _, err := appendPlus(t, c, func() {}); !errors.Is(err, client.ErrUnknownOutcome) {
			t.Errorf("got %v, want %v", err, client.ErrUnknownOutcome)
		}
		wantValue(t, c, "+")
	})
}

func TestUpdatesOfOneClientTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connect(t, fake.New())
		var attempts atomic.Int32
		update := func(ctx context.Context, key string) error {
			_, err := recipes.Update(ctx, c, key, func(old []byte, _ bool) ([]byte, error) {
				attempts.Add(1)
				time.Sleep(400 * time.Millisecond)
				return append(old, '+'), nil
			})
			return err
		}
		var writers sync.WaitGroup
		for range 10 {
			writers.Go(func() {
				if err := update(t.Context(), "k"); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		soon, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond)
		defer cancel()
		if err := update(soon, "other"); err != nil {
			t.Errorf("another key: %v", err)
		}
		if err := update(soon, "k"); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("a caller that gave up waiting got %v, want its deadline", err)
		}
		writers.Wait()
		if wantValue(t, c, "++++++++++"); attempts.Load() != 11 {
			t.Errorf("11 updates took %d attempts", attempts.Load())
		}
	})
}

func TestUpdatesFailWithinTheTimeoutOfTheirClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &line{Store: fake.New()}
		l.cut.Store(true)
		c, err := client.New([]string{"a"}, client.Options{Transport: l, Timeout: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		var writers sync.WaitGroup
		for range 10 {
			writers.Go(func() {
				_, err := recipes.Update(t.Context(), c, "k", func([]byte, bool) ([]byte, error) { return nil, nil })
				if !errors.Is(err, client.ErrUnavailable) || time.Since(began) != time.Second {
					t.Errorf("got %v after %v, want %v after 1s", err, time.Since(began), client.ErrUnavailable)
				}
			})
		}
		writers.Wait()
	})
}

func TestSlowUpdatesDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connect(t, fake.New())
		began := time.Now()
		var writers sync.WaitGroup
		for range 10 {
			writers.Go(func() {
				_, _ = recipes.Update(t.Context(), c, "k", func([]byte, bool) ([]byte, error) {
					time.Sleep(30 * time.Second)
					return nil, client.ErrUnavailable
				})
			})
		}
		if writers.Wait(); time.Since(began) > 32*time.Second {
			t.Errorf("the last update failed after %v, want about 30s", time.Since(began))
		}
	})
}
