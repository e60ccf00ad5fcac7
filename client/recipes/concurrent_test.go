package recipes_test

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/internal/fake"
	"github.com/forkbikash/keyval/client/recipes"
)

// preceded is a client's connection on which another client goes first, before one of the requests.
type preceded struct {
	*fake.Store
	left  atomic.Int32 // requests until then
	other func()
}

func (p *preceded) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != "/watch" && p.left.Add(-1) == 0 { // a watch begins in the background
		p.other()
	}
	return p.Store.RoundTrip(r)
}

// beforeEachRequest runs race once for each request of c, with a new store. race sets what the other client does.
func beforeEachRequest(t *testing.T, race func(t *testing.T, c, other *client.Client, interfere *func())) {
	t.Helper()
	for n, reached := int32(1), true; reached; n++ {
		synctest.Test(t, func(t *testing.T) {
			p := &preceded{Store: fake.New()}
			p.left.Store(n)
			c, err := client.New([]string{"a"}, client.Options{Transport: p})
			if err != nil {
				t.Fatal(err)
			}
			other, _ := connect(t, p.Store)
			race(t, c, other, &p.other)
			if reached = p.left.Load() <= 0; !reached && n == 1 {
				t.Error("the client sent no request")
			}
		})
	}
}

func TestUpdateKeepsConcurrentUpdate(t *testing.T) {
	for _, old := range []int{0, 1, 600 << 10} { // none, a small one, and one too large to compare
		beforeEachRequest(t, func(t *testing.T, c, other *client.Client, interfere *func()) {
			want := 0
			grow := func(c *client.Client, by int) {
				want += by
				_, err := recipes.Update(t.Context(), c, "k", func(old []byte, _ bool) ([]byte, error) { return append(old, make([]byte, by)...), nil })
				if err != nil {
					t.Error(err)
				}
			}
			if old > 0 {
				grow(other, old)
			}
			*interfere = func() { grow(other, 10) }
			grow(c, 100)
			if got, err := other.Get(t.Context(), "k"); len(got.Value) != want {
				t.Errorf("got %d bytes and error %v, want %d", len(got.Value), err, want)
			}
		})
	}
}

func TestConcurrentLockHasOneHolder(t *testing.T) {
	beforeEachRequest(t, func(t *testing.T, c, other *client.Client, interfere *func()) {
		var held []*recipes.Lock
		try := func(c *client.Client) {
			if l, err := recipes.TryAcquire(t.Context(), c, "job", recipes.Options{}); err == nil {
				held = append(held, l)
			} else if !errors.Is(err, recipes.ErrHeld) {
				t.Error(err)
			}
		}
		*interfere = func() { try(other) }
		try(c)
		if *interfere = func() {}; len(held) != 1 {
			t.Errorf("the lock has %d holders, want 1", len(held))
		}
		for _, l := range held {
			if err := l.Release(); err != nil {
				t.Error(err)
			}
		}
	})
}
