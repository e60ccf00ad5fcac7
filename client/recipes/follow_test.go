package recipes_test

import (
	"context"
	"errors"
	"iter"
	"maps"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// put stores pairs of keys and values in one transaction.
func put(t *testing.T, c *client.Client, pairs ...string) {
	t.Helper()
	txn := c.Txn()
	for i := 0; i < len(pairs); i += 2 {
		txn.Then(client.OpPut(pairs[i], []byte(pairs[i+1])))
	}
	if _, err := txn.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// replace empties the store, and makes c notice that.
func replace(t *testing.T, s *fake.Store, c *client.Client) {
	t.Helper()
	s.Replace()
	if _, _, err := c.Count(t.Context(), client.Prefix("")); err != nil {
		t.Fatal(err)
	}
}

func wantState(t *testing.T, next func() (recipes.State, error, bool), revision uint64, values map[string]string) {
	t.Helper()
	got, err, _ := next()
	if err != nil || got.Revision != revision || !maps.Equal(got.Values, values) {
		t.Fatalf("got %v, %v, want %v at revision %d", got, err, values, revision)
	}
	clear(got.Values) // they are the caller's
}

func TestFollowSkipsToNewestState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connect(t, fake.New())
		put(t, c, "app/kept", "1", "app/deleted", "1", "other", "1")
		next, stop := iter.Pull2(recipes.Follow(t.Context(), c, "app/"))
		defer stop()
		wantState(t, next, 1, map[string]string{"kept": "1", "deleted": "1"})

		if _, err := c.Delete(t.Context(), "app/deleted"); err != nil {
			t.Fatal(err)
		}
		for i := range 10 {
			put(t, c, "app/n", strconv.Itoa(i))
		}
		synctest.Wait()
		wantState(t, next, 12, map[string]string{"kept": "1", "n": "9"})
	})
}

func TestFollowContinuesAfterError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, line := connect(t, fake.New())
		put(t, c, "app/a", "1")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		next, stop := iter.Pull2(recipes.Follow(ctx, c, "app/"))
		defer stop()

		line.cut.Store(true)
		if _, err, _ := next(); !errors.Is(err, client.ErrUnavailable) {
			t.Fatalf("got %v, want %v", err, client.ErrUnavailable)
		}
		line.cut.Store(false)
		wantState(t, next, 1, map[string]string{"a": "1"})
		cancel()
		if state, err, more := next(); more {
			t.Errorf("got %v, %v after the context ended, want nothing", state, err)
		}
	})
}

// Another call moves the client to a new cluster between the listing and the watch, whose changes
// must not be applied to the keys of the old one. Follow shares this code.
func TestObserveDoesNotMixClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		put(t, c, "_elections/e/1", "ann")
		next, stop := iter.Pull2(recipes.Observe(t.Context(), c, "e"))
		defer stop()
		if l, err, _ := next(); string(l.Value) != "ann" {
			t.Fatalf("got %q, %v, want ann", l.Value, err)
		}
		replace(t, s, c)
		put(t, c, "_elections/e/2", "bob")
		put(t, c, "_elections/e/1", "cy")
		if l, err, _ := next(); string(l.Value) != "bob" {
			t.Errorf("got %q, %v, want bob", l.Value, err)
		}
	})
}
