package examples

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/forkbikash/keyval/client"
	"github.com/forkbikash/keyval/client/recipes"
)

type config struct {
	database string
	poolSize int
}

// reloadConfig keeps the newest valid configuration in current, until ctx ends.
func reloadConfig(ctx context.Context, c *client.Client, current *atomic.Pointer[config]) {
	for state, err := range recipes.Follow(ctx, c, "config/shop/") {
		if err != nil {
			slog.Warn("cannot read the configuration", "error", err)
			continue
		}
		poolSize, err := strconv.Atoi(state.Values["pool-size"])
		if err != nil {
			slog.Error("ignoring an invalid configuration", "revision", state.Revision, "error", err)
			continue
		}
		current.Store(&config{database: state.Values["database"], poolSize: poolSize})
	}
}
