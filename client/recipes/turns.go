package recipes

import (
	"context"
	"fmt"
	"sync"

	"github.com/forkbikash/keyval/client"
)

// updates has an entry for each key that a client is updating, and is empty otherwise.
var updates turns

type clientKey struct {
	client *client.Client
	key    string
}

// turns is a mutex for each key of each client.
type turns struct {
	mu   sync.Mutex
	keys map[clientKey]*turn
}

type turn struct {
	taken   chan struct{} // holds a value while a caller has the turn
	callers int           // that one, and those that wait
}

// take waits for the key's turn, and returns the function that ends it.
func (ts *turns) take(ctx context.Context, key clientKey) (end func(), err error) {
	ts.mu.Lock()
	if ts.keys == nil {
		ts.keys = map[clientKey]*turn{}
	}
	t := ts.keys[key]
	if t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		ts.keys[key] = t
	}
	t.callers++
	ts.mu.Unlock()
	leave := func() {
		ts.mu.Lock()
		defer ts.mu.Unlock()
		if t.callers--; t.callers == 0 {
			delete(ts.keys, key)
		}
	}
	select {
	case t.taken <- struct{}{}:
		return func() { <-t.taken; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, ctx.Err())
	}
}
