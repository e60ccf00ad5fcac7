package pebblestore

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/internal/inventory"
)

var _ logstore.FileChecker = (*Store)(nil)

// CheckFiles implements [logstore.FileChecker]. Once it has been called, the loss of files no longer ends
// the process, and only CheckFiles reports it reliably: call it after each write.
func (s *Store) CheckFiles() error { return s.tree.files.Check() }

// errFilesLost must not be fs.ErrNotExist, which pebble treats as fatal corruption.
var errFilesLost = errors.New("the files of the log store are gone")

// listedFS keeps the inventory of pebble's files. Once any is lost, it leaves the directory alone, which
// may be another store's by now. It then creates files in memory, because pebble panics if it cannot
// create its next write-ahead log or manifest.
type listedFS struct {
	vfs.FS
	files *inventory.Files
}

func (l listedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return l.create(name, func() (vfs.File, error) { return l.FS.Create(name, category) })
}

func (l listedFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return l.create(to, func() (vfs.File, error) {
		l.files.Drop(from)
		return l.FS.ReuseForWrite(from, to, category)
	})
}

func (l listedFS) create(name string, create func() (vfs.File, error)) (vfs.File, error) {
	if !l.files.Lost() {
		l.files.Drop(name)
		f, err := create()
		if err == nil {
			l.files.Add(name)
		}
		if err == nil || !l.files.Lost() {
			return f, err
		}
	}
	return vfs.NewMem().Create("lost", vfs.WriteCategoryUnspecified)
}

func (l listedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := l.FS.Open(name, options...)
	if err != nil && l.files.Lost() {
		return nil, errFilesLost
	}
	return f, err
}

func (l listedFS) Rename(from, to string) error {
	if l.files.Lost() {
		return errFilesLost
	}
	l.files.Drop(from)
	l.files.Drop(to)
	err := l.FS.Rename(from, to)
	if err == nil {
		l.files.Add(to)
	}
	return err
}

func (l listedFS) Remove(name string) error {
	if l.files.Lost() {
		return errFilesLost
	}
	l.files.Drop(name)
	return l.FS.Remove(name)
}

func (l listedFS) Unwrap() vfs.FS { return l.FS }
