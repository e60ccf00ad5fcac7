package boltstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/dirlock"
)

var _ logstore.Scrubber = (*Store)(nil)

// copyBatch is how many bytes Scrub copies in one transaction.
const copyBatch = 16 << 20

// Scrub replaces the file with a copy of its contents, because free pages keep deleted entries.
// Other calls wait meanwhile. If the copy fails, the store continues with the old file.
func (s *Store) Scrub() error {
	path, draft := filepath.Join(s.dir, fileName), filepath.Join(s.dir, draftName)
	var copyErr error
	err := s.gate.Reopen(func() error {
		if err := s.db.Close(); err != nil {
			return err
		}
		if copyErr = copyFile(draft, path, s.options); copyErr != nil {
			copyErr = errors.Join(fmt.Errorf("copy %s: %w", path, copyErr), os.RemoveAll(draft))
		} else if err := s.publishDraft(); err != nil {
			return err
		}
		db, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: s.options})
		if err == nil {
			s.db = db
		}
		return err
	})
	return errors.Join(copyErr, err)
}

// publishDraft replaces the file with its copy.
func (s *Store) publishDraft() error {
	path := filepath.Join(s.dir, fileName)
	s.files.Drop(path)
	defer s.files.Add(path)
	return dirlock.Publish(s.dir, draftName, fileName)
}

func copyFile(to, from string, options *bbolt.Options) error {
	if err := os.RemoveAll(to); err != nil {
		return err
	}
	src, err := bbolt.Open(from, 0o600, &bbolt.Options{ReadOnly: true, Timeout: options.Timeout})
	if err != nil {
		return err
	}
	dst, err := bbolt.Open(to, 0o600, options)
	if err != nil {
		return errors.Join(err, src.Close())
	}
	return errors.Join(bbolt.Compact(dst, src, copyBatch), dst.Close(), src.Close())
}
