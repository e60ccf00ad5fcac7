package server

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/datadir"
)

// purgeCopies removes purged values from the copies of the log that the node itself does not use.
func (s *server) purgeCopies(ctx context.Context) error {
	dir := s.id.dir
	if dir == nil {
		return nil
	}
	old, err := dir.OldLogs()
	if err != nil {
		return err
	}
	if len(old) > 0 {
		s.log.Info("removing the logs that a migration left, because they may hold purged values", "dirs", old)
		if err := dir.Prune(); err != nil {
			return err
		}
	}
	if err := s.purgeShadow(ctx, dir); err != nil {
		return fmt.Errorf("shadow log store: %w", err)
	}
	return nil
}

// purgeShadow scrubs a running shadow log store, and removes the files of any other.
func (s *server) purgeShadow(ctx context.Context, dir *datadir.Dir) error {
	if shadow := s.id.monitors.Shadow; shadow != nil {
		if running, err := shadow.Scrub(ctx); running || err != nil {
			return err
		}
	}
	return dir.RemoveShadow()
}
