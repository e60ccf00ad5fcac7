package examples

import (
	"context"
	"log/slog"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

// lead runs work whenever this process is the leader of the election "scheduler", until ctx
// ends. work must return as soon as its context ends.
func lead(ctx context.Context, c *client.Client, address string, work func(context.Context, *recipes.Leadership) error) {
	for leadership, err := range recipes.Lead(ctx, c, "scheduler", recipes.Options{Value: []byte(address)}) {
		if err == nil {
			err = work(leadership.Context(ctx), leadership)
		}
		if err != nil && ctx.Err() == nil {
			slog.Warn("not leading", "error", err)
		}
	}
}
