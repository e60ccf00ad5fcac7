package snapshots

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
	"github.com/forkbikash/keyval/core/node"
)

var _ node.SnapshotPurger = store{}

// Fence implements [node.SnapshotPurger].
func (s store) Fence(index uint64) { s.fence.Store(index) }

// Purge implements [node.SnapshotPurger]. The newest snapshot is verified first, because nothing
// else will be left to start from.
func (s store) Purge(index uint64) (done bool, err error) {
	all, err := s.List()
	if err != nil || len(all) == 0 || s.predates(all[0].ID, index) {
		return false, err
	}
	_, state, err := s.Open(all[0].ID)
	if err != nil {
		return false, nil //nolint:nilerr // a new snapshot replaces it
	}
	_ = state.Close() // it was only read
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return false, err
	}
	for _, e := range entries {
		id, isPartial := strings.CutSuffix(e.Name(), partial)
		switch {
		case !s.predates(e.Name(), index):
		case isPartial:
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.dir, e.Name())))
		default:
			err = errors.Join(err, s.remove(id))
		}
	}
	if err := errors.Join(err, files.SyncDir(s.dir)); err != nil {
		return false, err
	}
	s.logCleanupError(s.noteShared())
	return true, nil
}

// predates reports whether the directory of a snapshot has a file that was written before index. A
// shared file also holds the blocks that the snapshot does not use.
func (s store) predates(name string, index uint64) bool {
	if writtenBefore(name, index) {
		return true
	}
	files, _ := os.ReadDir(filepath.Join(s.dir, name)) // opening the snapshot reports the error
	return slices.ContainsFunc(files, func(f os.DirEntry) bool { return writtenBefore(f.Name(), index) })
}

// writtenBefore reports whether a directory or a link is named after a snapshot before index.
func writtenBefore(name string, index uint64) bool {
	_, at, ok := ParseName(strings.TrimSuffix(strings.TrimSuffix(name, partial), linkSuffix))
	return ok && at < index
}
