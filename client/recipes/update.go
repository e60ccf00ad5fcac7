package recipes

import (
	"bytes"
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
// several times, and should have no side effects. It may modify old. A key keeps its lease.
// The calls of one client take turns for each key, so change must not update the same key.
//
// If change returns an error, Update returns it. After any error the key is unchanged, unless the
// error matches [client.ErrUnknownOutcome]: then the change was applied once or not at all, or may
// still be.
//
// The restore of another cluster's backup can give the key another value with the same revision.
// Update detects that too, unless the old and the new value together exceed 512 KiB.
func Update(ctx context.Context, c *client.Client, key string, change func(old []byte, exists bool) ([]byte, error)) (client.Value, error) {
	end, err := updates.take(ctx, clientKey{c, key})
	if err != nil {
		return client.Value{}, err
	}
	defer end()
	for backoff := time.Millisecond; ; backoff = min(2*backoff, 250*time.Millisecond) {
		attempt := onecluster.Context(ctx)
		old, exists, err := readKey(attempt, c, key)
		if errors.Is(err, client.ErrReplaced) {
			continue
		}
		if err != nil {
			return client.Value{}, err
		}
		value, err := change(bytes.Clone(old.Value), exists) // swap compares the original
		if err != nil {
			return client.Value{}, err
		}
		revision, err := swap(attempt, c, key, old, value)
		if err == nil {
			return client.Value{Value: value, ModRevision: revision, Revision: revision}, nil
		}
		if !lostRace(err) {
			return client.Value{}, err
		}
		sleep(ctx, rand.N(backoff))
	}
}

// maxCompared is how many bytes of values fit in a transaction, even if JSON turns each into six.
const maxCompared = 512 << 10

// swap stores value if the key is still old, which is zero for a missing key.
func swap(ctx context.Context, c *client.Client, key string, old api.KeyValue, value []byte) (revision uint64, _ error) {
	options := []client.PutOption{client.IfUnchanged(old.ModRevision)}
	switch {
	case old.Key == "":
	case len(old.Value)+len(value) <= maxCompared:
		put := client.OpPut(key, value)
		put.Lease = old.Lease
		done, err := c.Txn().If(client.Unchanged(key, old.ModRevision), client.ValueIs(key, old.Value)).Then(put).Commit(ctx)
		if err == nil && !done.Succeeded {
			err = client.ErrConflict
		}
		return done.Revision, err
	case old.Lease != "":
		options = append(options, client.WithLease(old.Lease))
	}
	written, err := c.Put(ctx, key, value, options...)
	return written.Revision, err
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
