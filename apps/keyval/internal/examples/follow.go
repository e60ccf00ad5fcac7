package examples

import (
	"context"
	"maps"
	"strings"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/api"
)

// follow calls apply with all keys under prefix, and again after each change, until ctx ends.
func follow(ctx context.Context, c *client.Client, prefix string, apply func(map[string]string)) {
	keepRunning(ctx, "follow "+prefix, func(ctx context.Context) error {
		values := map[string]string{}
		var revision uint64
		for page, err := range c.List(ctx, client.Prefix(prefix), client.Linearizable()) {
			if err != nil {
				return err
			}
			revision = page.Revision
			for _, kv := range page.Items {
				values[kv.Key] = string(kv.Value)
			}
		}
		apply(maps.Clone(values))

		for event, err := range c.Watch(ctx, client.Prefix(prefix), client.AfterRevision(revision)) {
			if err != nil {
				return err // such as ErrCompacted: start over with a new listing
			}
			if event.Type == api.EventDelete {
				delete(values, event.Key)
			} else {
				values[event.Key] = string(event.Value)
			}
			// An ID with a dot, such as 42.1, means that the transaction has more events.
			if !strings.Contains(event.ID, ".") {
				apply(maps.Clone(values))
			}
		}
		return nil
	})
}
