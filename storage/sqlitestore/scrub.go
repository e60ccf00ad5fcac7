package sqlitestore

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/forkbikash/keyval/logstore"
)

var _ logstore.Scrubber = (*Store)(nil)

// Scrub rebuilds the database and empties its write-ahead log, because both keep deleted entries.
// Other calls wait meanwhile. It fails, without harm, if the disk is full or another program is reading.
func (s *Store) Scrub() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.writable(); err != nil {
		return err
	}
	// Beside a reader, each attempt would otherwise add a copy of the database to the write-ahead log.
	if err := s.emptyWAL(); err != nil {
		return err
	}
	// The copy stays in memory, so that no entry is written outside the directory.
	if _, err := s.db.Exec("PRAGMA temp_store = MEMORY; VACUUM"); err != nil {
		return fmt.Errorf("rebuild %s: %w", fileName, err)
	}
	if err := s.emptyWAL(); err != nil {
		return err
	}
	// SQLite does not sync the truncation, so a power loss could bring the deleted entries back.
	return syncFiles(s.dir, filepath.Join(s.dir, fileName+"-wal"))
}

// emptyWAL checkpoints and truncates the write-ahead log. It does not wait for readers.
func (s *Store) emptyWAL() error {
	var busy, frames, moved int
	_, err := s.db.Exec("PRAGMA busy_timeout = 0")
	if err == nil {
		err = s.db.QueryRow("PRAGMA wal_checkpoint(TRUNCATE)").Scan(&busy, &frames, &moved)
	}
	_, reset := s.db.Exec(fmt.Sprintf("PRAGMA busy_timeout = %d", busyTimeout.Milliseconds()))
	if err := errors.Join(err, reset); err != nil {
		return fmt.Errorf("checkpoint %s: %w", fileName, err)
	}
	if busy != 0 {
		return fmt.Errorf("another program is reading %s: end its transaction", fileName)
	}
	return nil
}
