package recipes_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// Observers see the leader, its value, and when there is no leader.
func TestElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		observer, _ := connect(t, s)
		ctx, cancel := context.WithCancel(t.Context())
		var seen []string
		ended := make(chan error)
		go func() {
			for l, err := range recipes.Observe(ctx, observer, "e") {
				if err != nil {
					ended <- err
					return
				}
				if (l.Token == 0) != (l.Value == nil) {
					t.Errorf("seen: %+v", l)
				}
				seen = append(seen, string(l.Value))
			}
		}()
		campaign := func(value string) (*recipes.Leadership, *line) {
			c, line := connect(t, s)
			l, err := recipes.Campaign(t.Context(), c, "e", recipes.Options{Value: []byte(value)})
			if err != nil {
				t.Error(err)
			}
			return l, line
		}
		synctest.Wait()
		ann, _ := campaign("ann")
		synctest.Wait()
		next := make(chan *recipes.Leadership)
		var bobs *line
		go func() {
			l, line := campaign("bob")
			bobs = line
			next <- l
		}()
		synctest.Wait()
		if err := ann.Proclaim(t.Context(), []byte("ann, still")); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if err := ann.Resign(); err != nil {
			t.Error(err)
		}
		if err := ann.Proclaim(t.Context(), []byte("ann again")); !errors.Is(err, client.ErrLeaseLost) {
			t.Errorf("a leader that resigned said something: %v", err)
		}
		bob := <-next
		bobs.cut.Store(true)
		<-bob.Done()
		time.Sleep(recipes.DefaultTTL)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the observation ended with %v", err)
		}
		if want := []string{"", "ann", "ann, still", "bob", ""}; !slices.Equal(seen, want) {
			t.Errorf("seen: %q, want %q", seen, want)
		}
	})
}

// A candidate that is deleted together with the leader never leads.
func TestObserveSeesWholeRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := connect(t, fake.New())
		ann, err := recipes.Campaign(t.Context(), c, "e", recipes.Options{Value: []byte("ann")})
		if err != nil {
			t.Fatal(err)
		}
		bob := ann.Held().Key + "2"
		if _, err := c.Txn().Then(client.OpPut(bob, []byte("bob"))).Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		var seen []string
		for l, err := range recipes.Observe(t.Context(), c, "e") {
			if seen = append(seen, string(l.Value)); len(seen) == 1 && err == nil {
				_, err = c.Txn().Then(client.OpDelete(ann.Held().Key), client.OpDelete(bob)).Commit(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			if l.Token == 0 {
				break
			}
		}
		if want := []string{"ann", ""}; !slices.Equal(seen, want) {
			t.Errorf("got the leaders %q, want %q", seen, want)
		}
		_ = ann.Resign() // it has lost its key
	})
}
