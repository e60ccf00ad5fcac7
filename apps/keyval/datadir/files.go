package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// WriteFile replaces the file name by one that holds b, durably: whenever
// the machine stops, the file is the old one or the new one, whole. Nobody else may read it.
func WriteFile(name string, b []byte) error {
	temp := name + tempSuffix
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

// mkdirAllSync is os.MkdirAll that a loss of power does not undo. It returns what
// it made, from the outermost on, whether it fails or not.
func mkdirAllSync(dir string) (made []string, err error) {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(parent); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if made, err = mkdirAllSync(parent); err != nil {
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
	err = SyncDir(parent)
	if errors.Is(err, fs.ErrPermission) {
		err = nil // a parent that may be written and not read cannot be synced
	}
	return made, err
}

// SyncDir makes the names in dir durable. Windows has no such call, and keeps
// them with the journal of the file system.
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

// syncEvery is how many bytes of a large file may wait for the disk. A file system writes them
// with the next sync of any file, such as the log's, and whoever waits for that waits for all.
const syncEvery = 4 << 20

// Steady syncs a large file while it is written.
type Steady struct {
	File   *os.File
	waited int
}

// Write implements [io.Writer].
func (s *Steady) Write(b []byte) (int, error) {
	n, err := s.File.Write(b)
	if err != nil {
		return n, err
	}
	return n, s.Wrote(n)
}

// Wrote is told of bytes that came to the file in another way.
func (s *Steady) Wrote(n int) error {
	if s.waited += n; s.waited < syncEvery {
		return nil
	}
	s.waited = 0
	return s.File.Sync()
}

// Empty makes dir, or empties it. The directory itself stays: it may be a link, or where
// another disk is mounted.
func Empty(dir string) error {
	if err := os.Mkdir(dir, 0o700); !errors.Is(err, os.ErrExist) {
		return err
	}
	old, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range old {
		if e.Name() == "lost+found" { // of a file system's root
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("empty %s: %w", dir, err)
		}
	}
	return nil
}

// Size is how many bytes the files below dir have, each counted once if it has several
// names. What is removed meanwhile has none.
func Size(dir string) (total int64, err error) {
	if to, err := filepath.EvalSymlinks(dir); err == nil {
		dir = to // the walk follows no link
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

// leastFree is the room on a disk for the log until a snapshot is made, beside the snapshot
// itself.
const leastFree = 256 << 20

// Needed is the room that a node should have on its disk, whose snapshots have so many bytes:
// there are two.
func Needed(snapshots uint64) uint64 { return leastFree + snapshots/2 }
