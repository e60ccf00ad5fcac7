package sqlitestore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"

	"github.com/forkbikash/keyval/logstore"
)

var _ logstore.FileChecker = (*Store)(nil)

// CheckFiles implements [logstore.FileChecker].
func (s *Store) CheckFiles() error {
	for path, was := range s.files {
		switch is, err := os.Stat(path); {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.ESTALE):
			return fmt.Errorf("%s is gone", path)
		case err == nil && !os.SameFile(was, is):
			return fmt.Errorf("%s was replaced", path)
		}
	}
	return nil
}

// noteFiles records the files that SQLite keeps open until the store is closed.
func (s *Store) noteFiles(paths ...string) (err error) {
	s.files = make(map[string]fs.FileInfo)
	for _, path := range paths {
		if s.files[path], err = os.Stat(path); err != nil {
			return err
		}
	}
	return nil
}
