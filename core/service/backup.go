package service

import (
	"io"
	"time"

	"github.com/forkbikash/keyval/core/internal/throttle"
)

// WriteBackup writes a backup of a revision for the caller, slowly enough to leave CPU time for other
// requests, unless it has a method like [fsm.Snapshot.Urgent] that returns true. It reports a complete
// one to [Service.LastBackup] and to [Config.OnBackup].
func (c *Caller) WriteBackup(to io.Writer, backup io.WriterTo, revision uint64) error {
	throttled := throttle.NewWriter(to)
	if pinned, ok := backup.(interface{ Urgent() bool }); ok {
		throttled.Urgent = pinned.Urgent
	}
	if _, err := backup.WriteTo(throttled); err != nil {
		return err
	}
	now := c.s.cfg.Now()
	c.s.lastBackup.Store(&now)
	if c.s.cfg.OnBackup != nil {
		c.s.cfg.OnBackup(c.Name(""), revision)
	}
	return nil
}

// LastBackup returns when a backup was last sent in full, or nil.
func (s *Service) LastBackup() *time.Time { return s.lastBackup.Load() }
