package walstore

import (
	"path/filepath"

	"github.com/hashicorp/raft-wal/types"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/inventory"
)

var _ logstore.FileChecker = (*Store)(nil)

// CheckFiles implements [logstore.FileChecker].
func (s *Store) CheckFiles() error { return s.files.Check() }

func isSegment(name string) bool { return filepath.Ext(name) == ".wal" }

// listedFS keeps the inventory of the segments.
type listedFS struct {
	types.VFS
	files *inventory.Files
}

func (l listedFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := l.VFS.Create(dir, name, size)
	if err == nil {
		l.files.Add(filepath.Join(dir, name))
	}
	return f, err
}

func (l listedFS) Delete(dir, name string) error {
	l.files.Drop(filepath.Join(dir, name))
	return l.VFS.Delete(dir, name)
}
