package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/forkbikash/keyval/core/command"
)

// purge makes every member drop its log and its older snapshots. The key was never written, so the
// history that the watches need stays.
func (c *cluster) purge() (string, func()) {
	p := c.leader()
	if p == nil {
		return "", nil
	}
	c.running.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, 5*time.Second)
		defer cancel()
		before := p.node.Status().AppliedIndex
		if result, err := p.node.Propose(ctx, command.Purge([]byte("purged"), []byte("purged\x00"))); err == nil && result.Err == nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.purged = max(c.purged, before+1)
		}
	})
	return "on " + p.machine.id, nil
}

// awaitPurged waits until no member has an entry from before the last acknowledged purge.
func (c *cluster) awaitPurged(ctx context.Context) error {
	c.mu.Lock()
	purged := c.purged
	c.mu.Unlock()
	for _, m := range c.machines {
		for err := m.checkPurged(purged); err != nil; err = m.checkPurged(purged) {
			if ctx.Err() != nil {
				return fmt.Errorf("%s: %w", m.id, err)
			}
			time.Sleep(time.Second)
		}
	}
	return nil
}

func (m *machine) checkPurged(index uint64) error {
	p := m.process()
	if p == nil {
		return nil // Result.Down reports it
	}
	first, err := p.store.FirstIndex()
	if pending := p.node.Status().PurgePending; err == nil && (pending || first != 0 && first <= index) {
		err = fmt.Errorf("its log begins at %d, the purge is at %d or later, and pending is %v", first, index, pending)
	}
	return err
}
