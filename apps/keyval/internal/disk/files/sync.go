package files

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

// SyncDir syncs a directory. It does nothing on Windows, which has no such call.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// SyncUnavailable reports whether [SyncDir] failed because the directory is unreadable, or on a file system
// that cannot sync directories.
func SyncUnavailable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) ||
		errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EBADF)
}

// SyncParent syncs the directory of a file that the user named, unless that is [SyncUnavailable].
func SyncParent(file string) error {
	dir, _ := filepath.Split(file) // not cleaned: it may have links
	err := SyncDir(cmp.Or(dir, "."))
	if err == nil || SyncUnavailable(err) {
		return nil
	}
	return fmt.Errorf("%s might not survive a power loss: %w; check the disk, or choose another", file, err)
}

// MkdirAll is a durable os.MkdirAll. It returns the directories that it created, outermost
// first, even if it fails. It also syncs those that exist, which an interrupted call may have left.
func MkdirAll(dir string) (made []string, err error) {
	parent := filepath.Dir(dir)
	if parent == dir {
		return nil, nil
	}
	if made, err = MkdirAll(parent); err != nil {
		return made, err
	}
	if _, err := os.Stat(dir); err == nil {
		if err := SyncParent(filepath.Clean(dir)); !errors.Is(err, syscall.EROFS) { // dir may be a mount point
			return made, err
		}
		return made, nil
	}
	err = os.Mkdir(dir, 0o700)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return made, err
	}
	if err == nil {
		made = append(made, dir)
	}
	return made, SyncParent(filepath.Clean(dir))
}

// Finish closes a new file and makes it durable. If that fails, or writeErr is not nil, it removes
// the file and returns the error.
func Finish(f *os.File, writeErr error) error {
	if err := cmp.Or(writeErr, f.Sync(), f.Close(), SyncParent(f.Name())); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}
