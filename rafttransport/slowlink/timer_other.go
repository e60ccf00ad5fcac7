//go:build !linux

package slowlink

import (
	"context"
	"time"
)

// A timer stops sleeping when its context ends.
type timer struct{ ctx context.Context }

func newTimer(ctx context.Context) *timer { return &timer{ctx} }

func (t *timer) sleepUntil(at time.Time) error { return sleep(t.ctx, at) }

func (*timer) stop() {}
