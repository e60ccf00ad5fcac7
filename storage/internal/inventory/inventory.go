// Package inventory notices when another program deletes, moves or replaces a store's files. The store
// itself does not: writes to an open file keep succeeding.
package inventory

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// settleTime exceeds the resolution of file times on Linux and macOS. Within it, a directory can
// change again and keep its modification time.
const settleTime = 20 * time.Millisecond

// recheckAfter bounds how long a change goes unnoticed on file systems with coarser times.
const recheckAfter = time.Second

// Files lists the files that a store needs in one directory. The store reports those that it creates,
// and those that it is about to remove. The zero value is an empty list. It is safe for concurrent use.
type Files struct {
	mu      sync.Mutex
	dir     string
	dirInfo fs.FileInfo
	files   map[string]*file // by name
	changed time.Time        // when dirInfo was first seen
	checked time.Time        // when the last check of all files began
	watched bool             // Check has been called
	lost    error
}

type file struct {
	info      fs.FileInfo
	confirmed bool // by the directory's entry, during a check
}

// Scan replaces the list with the files in dir that keep accepts by name. The store must not change the
// directory meanwhile.
func (f *Files) Scan(dir string, keep func(name string) bool) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.dir, f.dirInfo, f.files, f.changed = dir, info, map[string]*file{}, time.Now()
	f.mu.Unlock()
	for _, e := range entries {
		if keep(e.Name()) {
			f.Add(filepath.Join(dir, e.Name()))
		}
	}
	return nil
}

// Add lists a file that the store has created since Scan.
func (f *Files) Add(path string) {
	info, err := os.Stat(path)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil && f.files != nil {
		f.files[filepath.Base(path)] = &file{info: info}
	} else if f.lost == nil {
		f.lost = compare(path, nil, nil, err)
	}
}

// Drop takes a file off the list, before the store removes or replaces it.
func (f *Files) Drop(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.files, filepath.Base(path))
}

// Check returns an error once the directory or a listed file is no longer at its path, and from then on.
// It costs one system call while the directory does not change, and on Linux a few when it does.
func (f *Files) Check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.watched = true; f.lost == nil && f.dirInfo != nil {
		f.lost = f.check()
	}
	return f.lost
}

// Lost reports whether Check fails. It is false if Check was never called: the store's user would
// not learn of the loss, so the store must treat it like any other error.
func (f *Files) Lost() bool {
	f.mu.Lock()
	watched := f.watched
	f.checked = time.Time{}
	f.mu.Unlock()
	return watched && f.Check() != nil
}

func (f *Files) check() error {
	info, err := os.Stat(f.dir)
	if lost := compare(f.dir, f.dirInfo, info, err); lost != nil || err != nil {
		return lost
	}
	now := time.Now()
	if !info.ModTime().Equal(f.dirInfo.ModTime()) {
		f.dirInfo, f.changed = info, now
	}
	if f.checked.Sub(f.changed) > settleTime && now.Sub(f.checked) < recheckAfter {
		return nil
	}
	f.checked = now
	for _, name := range f.unconfirmed() {
		path := filepath.Join(f.dir, name)
		is, err := os.Stat(path)
		if lost := compare(path, f.files[name].info, is, err); lost != nil {
			return lost
		}
	}
	return nil
}

// unconfirmed returns the files that the directory does not list with their inode numbers. That proves
// no loss: a file may be a link, and some file systems list other numbers.
func (f *Files) unconfirmed() (names []string) {
	readInodes(f.dir, func(name []byte, inode uint64) {
		if listed := f.files[string(name)]; listed != nil {
			listed.confirmed = hasInode(listed.info, inode)
		}
	})
	for name, listed := range f.files {
		if !listed.confirmed {
			names = append(names, name)
		}
		listed.confirmed = false
	}
	return names
}

// compare returns an error if the result of os.Stat proves that path no longer names the file was. Other
// failures, such as a lack of permission or memory, prove nothing.
func compare(path string, was, is fs.FileInfo, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.ESTALE):
		return fmt.Errorf("%s is gone", path)
	case err == nil && was != nil && !os.SameFile(was, is):
		return fmt.Errorf("%s was replaced", path)
	}
	return nil
}
