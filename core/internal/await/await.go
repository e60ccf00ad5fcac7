// Package await provides helpers for goroutines that wait.
package await

import (
	"context"
	"sync"
	"time"
)

// Signal wakes all goroutines that wait for a change. The zero value is ready to use.
type Signal struct {
	mu sync.Mutex
	ch chan struct{} // nil while there are no waiters
}

// Next returns a channel that the next Send closes. To avoid missing a change, call Next first and
// then check the condition.
func (s *Signal) Next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch == nil {
		s.ch = make(chan struct{})
	}
	return s.ch
}

// Send wakes all waiters.
func (s *Signal) Send() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ch != nil {
		close(s.ch)
		s.ch = nil
	}
}

// SleepOrWake waits for d, or until wake is closed. It returns false if ctx ends first.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-wake:
		return true
	case <-ctx.Done():
		return false
	}
}
