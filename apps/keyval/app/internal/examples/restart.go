package examples

import (
	"context"
	"log/slog"
	"time"
)

// keepRunning runs task, and starts it again whenever it returns, until ctx ends.
func keepRunning(ctx context.Context, name string, task func(context.Context) error) {
	for {
		if err := task(ctx); err != nil && ctx.Err() == nil {
			slog.Warn("restarting", "task", name, "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}
