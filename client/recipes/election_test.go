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

// A candidate leads again after it has ended a term, and after an outage has ended one.
func TestLead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.New()
		c, line := connect(t, s)
		other, _ := connect(t, s)
		var tokens []uint64
		failures := 0
		for l, err := range recipes.Lead(t.Context(), c, "e", recipes.Options{}) {
			if err != nil {
				failures++
				line.cut.Store(false)
				continue
			}
			if tokens = append(tokens, l.Token()); len(tokens) == 2 {
				line.cut.Store(true)
				<-l.Context(t.Context()).Done()
			} else if len(tokens) == 3 {
				break
			}
		}
		if failures != 1 || len(tokens) != 3 || tokens[0] >= tokens[1] || tokens[1] >= tokens[2] {
			t.Errorf("got %d errors and the tokens %v, want one error and three rising tokens", failures, tokens)
		}

		// The loop has resigned, so the next candidate need not wait for its lease.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		terms := 0
		for _, err := range recipes.Lead(ctx, other, "e", recipes.Options{}) {
			if terms++; err != nil {
				t.Error(err)
			}
			cancel()
		}
		if terms != 1 {
			t.Errorf("got %d terms before the context ended, want 1", terms)
		}
	})
}
