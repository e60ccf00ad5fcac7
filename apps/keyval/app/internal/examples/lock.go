package examples

import (
	"context"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// withLock waits for the lock "report", and runs work while it holds it. work must return as
// soon as its context ends.
func withLock(ctx context.Context, c *client.Client, work func(context.Context) error) error {
	lock, err := recipes.Acquire(ctx, c, "report", recipes.Options{})
	if err != nil {
		return err
	}
	defer lock.Release() //nolint:errcheck // its lease expires anyway
	return work(lock.Context(ctx))
}
