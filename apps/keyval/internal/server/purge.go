package server

import (
	"cmp"
	"context"
	"fmt"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/datadir"
)

// purgeReserve is the disk space that a purge leaves for the log to grow.
const purgeReserve = 64 << 20

// checkPurgeSpace returns an error if writing bytes to the snapshots may fill a disk, which would
// stop the node.
func (s *server) checkPurgeSpace(bytes uint64) error {
	d := s.id.Dir
	if d == nil {
		return nil
	}
	return cmp.Or(checkFree(d.LogDir(), purgeReserve), checkFree(d.SnapshotsDir(), bytes+purgeReserve))
}

// checkScrubSpace is checkPurgeSpace for writing to the log store.
func (s *server) checkScrubSpace(bytes uint64) error {
	if s.id.Dir == nil {
		return nil
	}
	return checkFree(s.id.Dir.LogDir(), bytes+purgeReserve)
}

func checkFree(dir string, needed uint64) error {
	if free := datadir.Free(dir); free != nil && *free < needed {
		return fmt.Errorf("the disk of %s has %s left, but the purge needs %s: free some space", dir, sizeText(*free), sizeText(needed))
	}
	return nil
}

// purgeCopies removes purged values from the copies of the log that the node itself does not use.
func (s *server) purgeCopies(ctx context.Context) error {
	dir := s.id.Dir
	if dir == nil {
		return nil
	}
	old, err := dir.OldLogs()
	if err != nil {
		return err
	}
	if len(old) > 0 {
		s.log.Info("removing the logs that a migration left, because they may hold purged values", "dirs", old)
	}
	// Even if there are none: an earlier attempt may have failed to sync their removal.
	if err := dir.Prune(); err != nil {
		return err
	}
	if err := s.purgeShadow(ctx, dir); err != nil {
		return fmt.Errorf("shadow log store: %w", err)
	}
	return nil
}

// purgeShadow scrubs a running shadow log store, and removes the files of any other.
func (s *server) purgeShadow(ctx context.Context, dir *datadir.Dir) error {
	if shadow := s.monitors.Shadow; shadow != nil {
		if running, err := shadow.Scrub(ctx); running || err != nil {
			return err
		}
	}
	return dir.RemoveShadow()
}
