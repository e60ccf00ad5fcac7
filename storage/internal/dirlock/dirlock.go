// Package dirlock gives a store exclusive use of a directory.
//
// The engines also lock, but inconsistently: one waits forever, and one holds a POSIX
// lock that a second open in the same process would release. This lock belongs to the
// open file, so it also works within a process. It never blocks, and it is released when
// the process dies.
package dirlock

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"github.com/gofrs/flock"
)

// FileName is the lock file in a store's directory. It is never removed, because two
// processes could then each hold a lock on a different file.
const FileName = "store.lock"

// Lock is a lock on a directory. A nil Lock holds nothing, and releasing it does nothing.
type Lock struct{ file *flock.Flock }

// Acquire locks dir for reading and writing. It fails immediately if dir is in use.
func Acquire(dir string) (*Lock, error) {
	if err := checkDir(dir); err != nil {
		return nil, err
	}
	// Opened for writing, since some network file systems lock only such files.
	file := flock.New(filepath.Join(dir, FileName), flock.SetFlag(os.O_CREATE|os.O_RDWR))
	return try(dir, file, file.TryLock)
}

// AcquireShared takes a shared lock on dir without modifying it. If there is no lock file
// it returns nil, and only the engine's own lock applies.
func AcquireShared(dir string) (*Lock, error) {
	if err := checkDir(dir); err != nil {
		return nil, err
	}
	file := flock.New(filepath.Join(dir, FileName), flock.SetFlag(os.O_RDONLY))
	lock, err := try(dir, file, file.TryRLock)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return lock, err
}

func checkDir(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return fmt.Errorf("log store directory: %w", err)
	}
	if !info.IsDir() {
		return fmt.Errorf("log store directory %s is a file", dir)
	}
	return nil
}

func try(dir string, file *flock.Flock, lock func() (bool, error)) (*Lock, error) {
	ok, err := lock()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("lock log store: %w", err), file.Close())
	}
	if !ok {
		return nil, errors.Join(InUse(dir), file.Close())
	}
	return &Lock{file: file}, nil
}

// InUse returns the error for a directory that is already locked.
func InUse(dir string) error {
	return fmt.Errorf("log store in %s is already open, here or in another process", dir)
}

// Release unlocks the directory.
func (l *Lock) Release() error {
	if l == nil {
		return nil
	}
	return l.file.Close()
}

// Publish renames draft to final within dir and syncs the directory. A crash leaves final
// either absent or complete, whereas an engine that initializes in place can leave a
// partial store that never opens again.
func Publish(dir, draft, final string) error {
	if err := os.Rename(filepath.Join(dir, draft), filepath.Join(dir, final)); err != nil {
		return err
	}
	return SyncDir(dir)
}

// SyncDir makes the names in dir durable.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil // Windows cannot sync a directory; NTFS journals its names
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
