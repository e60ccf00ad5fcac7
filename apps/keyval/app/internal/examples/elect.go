package examples

import (
	"context"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// lead runs work whenever this process is the leader of the election "scheduler", until ctx
// ends. work must return as soon as its context ends.
func lead(ctx context.Context, c *client.Client, address string, work func(context.Context, *recipes.Leadership) error) {
	keepRunning(ctx, "scheduler", func(ctx context.Context) error {
		leadership, err := recipes.Campaign(ctx, c, "scheduler", recipes.Options{Value: []byte(address)})
		if err != nil {
			return err
		}
		defer leadership.Resign() //nolint:errcheck // its lease expires anyway
		return work(leadership.Context(ctx), leadership)
	})
}
