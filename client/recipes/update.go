package recipes

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/onecluster"
)

// Update reads a key, stores what change returns for its value, and returns the stored value. If
// another client writes the key in between, Update starts over, until ctx ends. So change may run
// several times, and should have no side effects. A key keeps its lease.
//
// If change returns an error, Update returns it. After any error the key is unchanged, unless the
// error matches [client.ErrUnknownOutcome]: then the change was applied once or not at all, or may
// still be.
func Update(ctx context.Context, c *client.Client, key string, change func(old []byte, exists bool) ([]byte, error)) (client.Value, error) {
	for backoff := time.Millisecond; ; backoff = min(2*backoff, 250*time.Millisecond) {
		attempt := onecluster.Context(ctx)
		old, exists, err := readKey(attempt, c, key)
		if errors.Is(err, client.ErrReplaced) {
			continue
		}
		if err != nil {
			return client.Value{}, err
		}
		value, err := change(old.Value, exists)
		if err != nil {
			return client.Value{}, err
		}
		options := []client.PutOption{client.IfAbsent()}
		if exists {
			options[0] = client.IfUnchanged(old.ModRevision)
		}
		if old.Lease != "" {
			options = append(options, client.WithLease(old.Lease))
		}
		written, err := c.Put(attempt, key, value, options...)
		if err == nil {
			return client.Value{Value: value, ModRevision: written.Revision, Revision: written.Revision}, nil
		}
		if !lostRace(err) {
			return client.Value{}, err
		}
		sleep(ctx, rand.N(backoff))
	}
}

// readKey reads a key with its lease, which [client.Client.Get] does not return.
func readKey(ctx context.Context, c *client.Client, key string) (kv api.KeyValue, exists bool, err error) {
	for page, err := range c.List(ctx, client.Key(key), client.Linearizable()) {
		if err != nil {
			return kv, false, err
		}
		if len(page.Items) > 0 {
			return page.Items[0], true, nil
		}
	}
	return kv, false, nil
}

// lostRace reports whether a write was certainly not applied, because the key had changed.
func lostRace(err error) bool {
	if errors.Is(err, client.ErrUnknownOutcome) {
		return false
	}
	return errors.Is(err, client.ErrConflict) || errors.Is(err, client.ErrReplaced)
}
