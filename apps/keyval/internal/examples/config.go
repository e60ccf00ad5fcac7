package examples

import (
	"context"
	"log/slog"
	"strconv"
	"sync/atomic"

	"github.com/forkbikash/keyval/client"
)

type config struct {
	database string
	poolSize int
}

// reloadConfig keeps the newest valid configuration in current, until ctx ends.
func reloadConfig(ctx context.Context, c *client.Client, current *atomic.Pointer[config]) {
	follow(ctx, c, "config/shop/", func(values map[string]string) {
		poolSize, err := strconv.Atoi(values["config/shop/pool-size"])
		if err != nil {
			slog.Error("ignoring an invalid configuration", "error", err)
			return
		}
		current.Store(&config{database: values["config/shop/database"], poolSize: poolSize})
	})
}
