package recipes

import (
	"context"
	"errors"
	"iter"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
	"github.com/forkbikash/keyval/client/internal/onecluster"
)

// State holds all keys under a prefix at one revision.
type State struct {
	// Values maps each key, without the prefix, to its value. The caller may keep and change it.
	Values map[string]string
	// Revision is a store revision at which the keys had these values.
	Revision uint64
}

// Follow yields the keys under prefix, and yields them again after they change, until ctx ends.
//
// Every state existed in the cluster, so none shows a part of a transaction. If the keys change
// faster than the caller takes states, Follow skips to the newest. After a compaction that it has
// fallen behind, a restore or the replacement of the cluster, it reads all keys again.
//
// An error does not end the sequence: unless the caller leaves the loop, Follow tries again a
// second later. Like [client.Client.Watch], it reconnects without reporting an error, up to
// [client.Options.WatchTimeout].
func Follow(ctx context.Context, c *client.Client, prefix string) iter.Seq2[State, error] {
	return func(yield func(State, error) bool) {
		for ctx.Err() == nil {
			err := followStates(ctx, c, prefix, yield)
			switch {
			case err == nil || ctx.Err() != nil:
				return
			case errors.Is(err, client.ErrCompacted):
			case !yield(State{}, err):
				return
			default:
				sleep(ctx, time.Second)
			}
		}
	}
}

// followStates yields states until the listing or the watch fails, or the caller leaves the loop.
func followStates(ctx context.Context, c *client.Client, prefix string, yield func(State, error) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()

	pending := make(chan changes, 1)
	var failure error
	reader.Go(func() {
		defer close(pending)
		failure = readChanges(ctx, c, client.Prefix(prefix), func(next changes) bool {
			select {
			case earlier := <-pending:
				maps.Copy(earlier.keys, next.keys)
				next.keys = earlier.keys
			default:
			}
			pending <- next
			return true
		})
	})

	values := map[string]string{}
	for next := range pending {
		for key, kv := range next.keys {
			if name := strings.TrimPrefix(key, prefix); kv == nil {
				delete(values, name)
			} else {
				values[name] = string(kv.Value)
			}
		}
		if ctx.Err() != nil || !yield(State{maps.Clone(values), next.revision}, nil) {
			return nil
		}
	}
	return failure
}

// changes lead from one state of a range to a later one.
type changes struct {
	keys     map[string]*api.KeyValue // nil for a deleted key
	revision uint64                   // of the later state
}

// readChanges calls apply with all keys in r, and then with the changes of each revision. It
// returns nil if apply returns false.
func readChanges(ctx context.Context, c *client.Client, r client.Range, apply func(changes) bool) error {
	ctx = onecluster.Context(ctx)
	keys := map[string]*api.KeyValue{}
	var revision uint64
	for page, err := range c.List(ctx, r, client.Linearizable()) {
		if err != nil {
			return err
		}
		revision = page.Revision
		for _, kv := range page.Items {
			keys[kv.Key] = &kv
		}
	}
	if !apply(changes{keys, revision}) {
		return nil
	}

	keys = map[string]*api.KeyValue{}
	for e, err := range c.Watch(ctx, r, client.AfterRevision(revision)) {
		if err != nil {
			return err
		}
		keys[e.Key] = &e.KeyValue
		if e.Type == api.EventDelete {
			keys[e.Key] = nil
		}
		if strings.Contains(e.ID, ".") { // the revision has more events
			continue
		}
		if !apply(changes{keys, e.ModRevision}) {
			break
		}
		keys = map[string]*api.KeyValue{}
	}
	return nil
}

// sleep waits for d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
