package examples

import (
	"context"
	"time"

	"github.com/forkbikash/keyval/client"
)

// register keeps address stored under key until ctx ends. If the process dies, the cluster
// deletes the key after ttl.
func register(ctx context.Context, c *client.Client, key, address string, ttl time.Duration) {
	keepRunning(ctx, "register "+key, func(ctx context.Context) error {
		lease, err := c.GrantLease(ctx, ttl)
		if err != nil {
			return err
		}
		defer lease.Close() //nolint:errcheck // the lease expires anyway
		if _, err := c.Put(ctx, key, []byte(address), client.WithLease(lease.ID())); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-lease.Done():
			return lease.Err() // start over with a new lease
		}
	})
}
