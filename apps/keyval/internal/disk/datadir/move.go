package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// move durably moves a file or directory, if it exists. It can be repeated after a crash. A mount point or
// a link to a directory stays and only its contents move, so that the node keeps using that disk.
func (d *Dir) move(from, to string) error {
	own, err := os.Lstat(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	target, err := os.Stat(from)
	isDir := err == nil && target.IsDir()
	if isDir && (!own.IsDir() || exists(to)) {
		return d.moveEntries(from, to)
	}
	err = d.step(func() error { return os.Rename(from, to) })
	switch {
	case err == nil:
		return errors.Join(files.SyncDir(filepath.Dir(to)), files.SyncDir(filepath.Dir(from)))
	case !errors.As(err, new(*os.LinkError)) || errors.Is(err, fs.ErrPermission):
		return err
	case isDir: // on another file system, or the root of one
		return d.moveEntries(from, to)
	}
	if err := d.copyIfExists(from, to); err != nil {
		return err
	}
	return d.step(func() error { return errors.Join(os.Remove(from), files.SyncDir(filepath.Dir(from))) })
}

// moveEntries moves what a directory holds, except the named entries.
func (d *Dir) moveEntries(from, to string, except ...string) error {
	entries, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := files.MkdirAll(to); err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == "lost+found" || slices.Contains(except, e.Name()) {
			continue
		}
		inner := filepath.Join(from, e.Name())
		if err := d.move(inner, filepath.Join(to, e.Name())); err != nil {
			return err
		}
		if e.IsDir() {
			_ = os.Remove(inner) // it is still there, and empty, if its files were copied
		}
	}
	return files.SyncDir(from)
}

// copyIfExists copies a file, atomically and durably.
func (d *Dir) copyIfExists(from, to string) error {
	source, err := os.Open(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer source.Close() //nolint:errcheck // it is only read
	return d.step(func() error {
		f, err := os.OpenFile(to+tempSuffix, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(&files.SyncingWriter{File: f}, source)
		if err := files.Finish(f, err); err != nil {
			return fmt.Errorf("copy %s to %s: %w", from, to, err)
		}
		if err := os.Rename(f.Name(), to); err != nil {
			return err
		}
		return files.SyncDir(filepath.Dir(to))
	})
}
