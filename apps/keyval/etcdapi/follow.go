package etcdapi

import (
	"context"
	"errors"
	"time"

	"github.com/forkbikash/keyval/core/fsm"
	"github.com/forkbikash/keyval/core/watch"
)

// following hands on what changes in a range.
type following struct {
	watch *watch.Watch
	take  func([]fsm.Event) (more bool, err error)
}

// follow hands take what changes in a range after a revision, until it has enough. It also returns
// when the history was lost, so whoever waits for something has to look again.
func (s *Server) follow(ctx context.Context, keys fsm.Range, revision int64, take func([]fsm.Event) (more bool, err error)) error {
	w, err := s.HTTP.Watches().Join(keys, &fsm.Position{Revision: uint64(revision) - 1})
	if err != nil {
		return err
	}
	defer w.Leave()
	err = w.Follow(ctx, following{w, take}, time.Hour)
	if errors.As(err, new(*fsm.CompactedError)) || errors.Is(err, fsm.ErrFutureRevision) {
		return nil
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// Changes implements [watch.Delivery].
func (f following) Changes(after fsm.Position) (at fsm.Position, more bool, err error) {
	var changes []fsm.Event
	at, err = f.watch.Read(after, func(e fsm.Event) (enough bool) {
		changes = append(changes, e)
		return false
	})
	if err != nil || len(changes) == 0 {
		return at, true, err
	}
	more, err = f.take(changes)
	return at, more, err
}

// Quiet implements [watch.Delivery].
func (following) Quiet(uint64) (more bool, err error) { return true, nil }
