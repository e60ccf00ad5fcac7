package guard

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/forkbikash/keyval/storage/internal/dirlock"
)

// Disk is what the guard asks of a file system. That of the operating system is the
// default; tests have one that loses what was not synced.
type Disk interface {
	// ReadFile returns a whole file.
	ReadFile(path string) ([]byte, error)

	// Create makes a file with that content appear durably, whole or not at all.
	Create(path string, content []byte) error

	// OpenFile opens a file for writing in place.
	OpenFile(path string) (File, error)

	// SyncTree makes all files and directories in and below dir durable. A dir
	// that is not there is no error.
	SyncTree(dir string) error
}

// File is a file whose size does not change.
type File interface {
	WriteAt(b []byte, at int64) (int, error)
	Sync() error
	Close() error
}

// osDisk is that of the operating system.
type osDisk struct{}

func (osDisk) ReadFile(path string) ([]byte, error) { return os.ReadFile(path) }

func (osDisk) Create(path string, content []byte) error {
	draft := path + ".new"
	f, err := os.OpenFile(draft, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return dirlock.Publish(filepath.Dir(path), filepath.Base(draft), filepath.Base(path))
}

func (osDisk) OpenFile(path string) (File, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return dataFile{f}, nil
}

// dataFile syncs its content and not its times: its size never changes, so
// that is all it takes.
type dataFile struct{ *os.File }

func (f dataFile) Sync() error { return syncData(f.File) }

func (osDisk) SyncTree(dir string) error {
	// The walk follows no link, and the directory may be one to another disk.
	if to, err := filepath.EvalSymlinks(dir); err == nil {
		dir = to
	}
	return filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil {
			switch {
			case entry.IsDir():
				err = dirlock.SyncDir(path)
			case entry.Type().IsRegular():
				err = syncFile(path)
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed meanwhile, or never there
		}
		if errors.Is(err, fs.ErrPermission) && entry != nil && entry.Name() == "lost+found" {
			return fs.SkipDir // of a file system's root, which is the system's
		}
		return err
	})
}

func syncFile(path string) error {
	flag := os.O_RDONLY
	if runtime.GOOS == "windows" {
		flag = os.O_RDWR // it syncs no file that is open for reading
	}
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// diskMutex is a mutex that is held while the disk is busy. It is a channel and no
// sync.Mutex, since virtual time stands still while somebody waits for one of those.
type diskMutex chan struct{}

func newDiskMutex() diskMutex { return make(diskMutex, 1) }

func (m diskMutex) Lock() { m <- struct{}{} }

func (m diskMutex) Unlock() { <-m }
