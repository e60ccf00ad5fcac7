//go:build linux

package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// scratch is the working directory of a soak. It stays locked while the soak runs, so that
// other soaks can recognize abandoned directories.
type scratch struct {
	dir   string
	owner *os.File
}

const (
	scratchName = "keyval-soak-"
	ownerFile   = "owner"
)

// openScratch creates a scratch directory and removes those of soaks that were killed.
func openScratch() (*scratch, error) {
	left, err := filepath.Glob(filepath.Join(os.TempDir(), scratchName+"*", ownerFile))
	for _, owner := range left {
		s, ownerErr := own(owner)
		if errors.Is(ownerErr, unix.EWOULDBLOCK) || errors.Is(ownerErr, os.ErrNotExist) {
			continue // still in use, or already removed
		}
		if ownerErr == nil {
			ownerErr = s.remove()
		}
		err = errors.Join(err, ownerErr)
	}
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", scratchName)
	if err != nil {
		return nil, err
	}
	// Lock the file before other soaks can find it under its final name.
	f, err := os.Create(filepath.Join(dir, "new"))
	if err != nil {
		return nil, err
	}
	return &scratch{dir, f}, errors.Join(
		unix.Flock(int(f.Fd()), unix.LOCK_EX),
		os.Rename(f.Name(), filepath.Join(dir, ownerFile)),
	)
}

// own locks an abandoned scratch directory.
func own(owner string) (*scratch, error) {
	f, err := os.Open(owner)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &scratch{filepath.Dir(owner), f}, nil
}

// remove unmounts the file systems in the directory and removes it.
func (s *scratch) remove() error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], s.dir+"/") {
			err = errors.Join(err, unix.Unmount(f[1], unix.MNT_DETACH))
		}
	}
	return errors.Join(err, os.RemoveAll(s.dir), s.owner.Close())
}
