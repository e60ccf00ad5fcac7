package examples

import (
	"context"
	"log/slog"
	"time"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// register keeps address stored under key until ctx ends. If the process dies, the cluster
// deletes the key after ttl.
func register(ctx context.Context, c *client.Client, key, address string, ttl time.Duration) {
	for _, err := range recipes.Register(ctx, c, key, []byte(address), ttl) {
		if err != nil {
			slog.Warn("not registered", "key", key, "error", err)
		}
	}
}
