// Package dirsync syncs directories, so that the names of new files survive a power loss.
package dirsync

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Dir syncs a directory. It does nothing on Windows, which has no such call.
func Dir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// Parent syncs the directory of a file that the user named. That directory may be unreadable, or on
// a file system that cannot sync directories, so neither is an error.
func Parent(file string) error {
	dir, _ := filepath.Split(file) // not cleaned: it may have links
	err := Dir(cmp.Or(dir, "."))
	if err == nil || errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EBADF) {
		return nil
	}
	return fmt.Errorf("%s might not survive a power loss: %w; check the disk, or choose another", file, err)
}

// MkdirAll is a durable os.MkdirAll. It returns the directories that it created, outermost
// first, even if it fails.
func MkdirAll(dir string) (made []string, err error) {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if made, err = MkdirAll(parent); err != nil {
			return made, err
		}
	}
	err = os.Mkdir(dir, 0o700)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return made, err
	}
	if err == nil {
		made = append(made, dir)
	}
	return made, Parent(filepath.Clean(dir))
}

// Finish closes a new file and makes it durable. If that fails, or writeErr is not nil, it removes
// the file and returns the error.
func Finish(f *os.File, writeErr error) error {
	if err := cmp.Or(writeErr, f.Sync(), f.Close(), Parent(f.Name())); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
