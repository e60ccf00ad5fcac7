package pebblestore

import (
	"context"
	"fmt"

	"github.com/forkbikash/keyval/logstore"
)

var _ logstore.Scrubber = (*Store)(nil)

// Scrub rewrites the tables without the deleted entries, and removes the write-ahead logs that
// pebble keeps for reuse. Other calls wait only while the tree is reopened. It needs
// free space for the remaining entries: pebble ends the process if it cannot write a table.
func (s *Store) Scrub() error {
	s.scrubbing.Lock()
	defer s.scrubbing.Unlock()
	s.tree.notRemoved.Store(nil)
	// Opening writes the write-ahead logs to tables, and reuses none of them.
	if err := s.gate.Reopen(s.reopen); err != nil {
		return err
	}
	if err := s.compact(); err != nil {
		return err
	}
	// pebble removes files in the background, and only Close waits for that.
	if err := s.gate.Reopen(s.reopen); err != nil {
		return err
	}
	if err := s.tree.notRemoved.Load(); err != nil {
		return fmt.Errorf("remove a file of deleted entries: %w", *err)
	}
	return nil
}

func (s *Store) compact() error {
	if err := s.gate.EnterWrite(); err != nil {
		return err
	}
	defer s.gate.Leave()
	return s.db.Compact(context.Background(), []byte{logPrefix}, []byte{logPrefix + 1}, false)
}

func (s *Store) reopen() (err error) {
	if err := s.closeTree(); err != nil {
		return err
	}
	if s.db, err = s.tree.open(); err == nil {
		s.reclaimer = startReclaimer(s)
	}
	return err
}

// closeTree stops the reclaimer and closes the tree, unless a failed reopen has done so.
func (s *Store) closeTree() error {
	if s.reclaimer != nil {
		s.reclaimer.close()
	}
	db := s.db
	if s.db, s.reclaimer = nil, nil; db == nil {
		return nil
	}
	return db.Close()
}
