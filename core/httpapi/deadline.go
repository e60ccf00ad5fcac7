package httpapi

import (
	"context"
	"sync/atomic"
	"time"
)

// A sharedDeadline gives requests that arrive at about the same time one context. The timers and the
// context of [response.withTimeout] would take a tenth of a linearizable read's CPU time. Such a read
// holds nothing while it waits, so it need not end when its client disconnects.
type sharedDeadline struct {
	current atomic.Pointer[deadline]
}

type deadline struct {
	ctx    context.Context
	cancel context.CancelFunc // not called: the context only ends by its timer
	at     time.Time
}

// after returns a context that ends after d, or at most a hundredth of d later.
func (s *sharedDeadline) after(d time.Duration) context.Context {
	if c := s.current.Load(); c != nil && time.Until(c.at) >= d {
		return c.ctx
	}
	c := &deadline{at: time.Now().Add(d + d/100)}
	c.ctx, c.cancel = context.WithDeadline(context.Background(), c.at)
	s.current.Store(c)
	return c.ctx
}
