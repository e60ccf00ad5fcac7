package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// TempSuffix ends the name of a file that [WriteFile] has yet to finish.
const TempSuffix = ".tmp"

// WriteFile replaces the named file with b, atomically and durably: after a crash the file has
// either its old or its new contents. Only the owner can read it.
func WriteFile(name string, b []byte) error {
	temp := name + TempSuffix
	err := writeSynced(temp, b)
	if err == nil {
		err = os.Rename(temp, name)
	}
	if err != nil {
		_ = os.Remove(temp) // the next start removes it too
		return err
	}
	return SyncDir(filepath.Dir(name))
}

func writeSynced(name string, b []byte) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// syncEvery limits the unsynced bytes of a large file. A file system may flush them with the next
// sync of any file, such as the log's, which then has to wait for all of them.
const syncEvery = 4 << 20

// SyncingWriter syncs a large file periodically while it is written.
type SyncingWriter struct {
	File     *os.File
	unsynced int
}

// Write implements [io.Writer].
func (w *SyncingWriter) Write(b []byte) (int, error) {
	n, err := w.File.Write(b)
	if err != nil {
		return n, err
	}
	return n, w.Wrote(n)
}

// Wrote accounts for n bytes that were written to the file directly.
func (w *SyncingWriter) Wrote(n int) error {
	if w.unsynced += n; w.unsynced < syncEvery {
		return nil
	}
	w.unsynced = 0
	return w.File.Sync()
}

// Empty creates dir, or durably removes its contents. It keeps the directory itself, which may be a
// link or a mount point.
func Empty(dir string) error {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, os.ErrExist) {
		return err
	}
	old, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range old {
		if e.Name() == "lost+found" { // at the root of a file system
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("empty %s: %w", dir, err)
		}
	}
	return SyncDir(dir)
}

// Size returns the total size of the files below dir. Hard links count once, and files that are
// removed during the walk are skipped.
func Size(dir string) (total int64, err error) {
	if to, err := filepath.EvalSymlinks(dir); err == nil {
		dir = to // WalkDir does not follow links
	}
	seen := make(map[int64][]fs.FileInfo) // by size
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil || slices.ContainsFunc(seen[info.Size()], func(other fs.FileInfo) bool { return os.SameFile(info, other) }) {
			return err
		}
		seen[info.Size()] = append(seen[info.Size()], info)
		total += info.Size()
		return nil
	})
	return total, err
}
