package recipes_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// Holders lists only holders, and not waiters or keys without a lease.
func TestHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, _ := connect(t, s)
		ann, err := recipes.Acquire(t.Context(), c, "a/b", recipes.Options{Value: []byte("ann")})
		if err != nil {
			t.Fatal(err)
		}
		waits, giveUp := context.WithCancel(t.Context())
		var bob sync.WaitGroup
		bob.Go(func() { _, _ = recipes.Acquire(waits, c, "a/b", recipes.Options{Value: []byte("bob")}) })
		synctest.Wait()
		cy, err := recipes.Campaign(t.Context(), c, "a", recipes.Options{Value: []byte("cy")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Put(t.Context(), "_locks/maintenance/by-hand", nil); err != nil {
			t.Fatal(err)
		}
		for _, tt := range []struct {
			keys client.Range
			want []string
		}{
			{client.Between("", ""), []string{"ann has a/b, leads: false", "cy has a, leads: true"}},
			{client.Prefix("_locks/"), []string{"ann has a/b, leads: false"}},
			{client.Prefix("_"), []string{"ann has a/b, leads: false", "cy has a, leads: true"}},
			{client.Key(ann.Held().Key), []string{"ann has a/b, leads: false"}},
			{client.Between(ann.Held().Key+"\x00", ""), nil}, // the key of bob, who is waiting
			{client.Between("", "_locks/"), []string{"cy has a, leads: true"}},
			{client.Prefix("a"), nil},
			{client.Prefix("_locks/\xff"), nil},
		} {
			holders, err := recipes.Holders(t.Context(), c, tt.keys)
			var got []string
			for _, h := range holders {
				got = append(got, fmt.Sprintf("%s has %s, leads: %v", h.Value, h.Name, h.Leads))
			}
			if err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("%+v: got %q, %v, want %q", tt.keys, got, err, tt.want)
			}
		}
		giveUp()
		bob.Wait()
		_, _ = ann.Release(), cy.Resign()
	})
}
