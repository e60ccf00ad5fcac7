package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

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
	ended   atomic.Uint64 // counts the turns
}

// longestTurn is how long callers wait for one turn to end. During an outage, each would otherwise wait for the
// timeouts of all that came before it.
const longestTurn = time.Second

// take waits for the key's turn, or until one takes too long, and returns the function that ends it. A caller that
// has to wait first makes a read, so that an outage costs it only the client's timeout.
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
	waits := t.callers > 0
	t.callers++
	ts.mu.Unlock()
	leave := func() {
		ts.mu.Lock()
		defer ts.mu.Unlock()
		if t.callers--; t.callers == 0 {
			delete(ts.keys, key)
		}
	}
	if waits {
		if _, _, err := key.client.Count(ctx, client.Key(key.key)); errors.Is(err, client.ErrUnavailable) {
			leave()
			return nil, err
		}
	}
	for {
		ended := t.ended.Load()
		select {
		case t.taken <- struct{}{}:
			return func() { t.ended.Add(1); <-t.taken; leave() }, nil
		case <-time.After(longestTurn):
			if t.ended.Load() == ended {
				return leave, nil
			}
		case <-ctx.Done():
			leave()
			return nil, fmt.Errorf("%w: %w", client.ErrUnavailable, ctx.Err())
		}
	}
}
