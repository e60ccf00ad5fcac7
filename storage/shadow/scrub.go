package shadow

import (
	"context"
	"errors"
	"fmt"

	"github.com/forkbikash/keyval/logstore"
)

// Scrub waits until the candidate has replayed the calls so far and, if it is a [logstore.Scrubber],
// has erased its deleted entries. It reports false if the candidate is disabled. The candidate is
// closed then, and the caller may remove its files.
func (s *Shadow) Scrub(ctx context.Context) (running bool, err error) {
	done := make(scrubbed)
	s.mu.Lock()
	full := len(s.queue) == cap(s.queue)
	if !full && !s.ended() {
		s.put(done)
	}
	s.mu.Unlock()
	if full {
		return false, errors.New("its queue is full")
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.Timeout)
	defer cancel()
	select {
	case <-done:
		return true, nil
	case <-s.stopped:
		return false, nil
	case <-ctx.Done():
		return false, fmt.Errorf("it has not erased its deleted entries: %w", ctx.Err())
	}
}

// scrubbed is closed once the candidate is scrubbed.
type scrubbed chan struct{}

func (scrubbed) kind() kind  { return reads } // it is not a write of the primary
func (scrubbed) size() int64 { return itemSize }

func (sc scrubbed) do(f *follower) error {
	if s, ok := f.candidate.(logstore.Scrubber); ok {
		if err := catchPanic(s.Scrub); err != nil {
			return fmt.Errorf("erasing deleted entries: %w", err)
		}
	}
	close(sc)
	return nil
}
