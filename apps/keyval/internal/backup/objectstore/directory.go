package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/forkbikash/keyval/apps/keyval/internal/disk/files"
)

// A directory stores each object in a file that only its owner can read.
type directory string

func (d directory) path(name string) string {
	return filepath.Join(string(d), filepath.FromSlash(name))
}

// check fails if the directory is gone. Creating it again would hide that its disk is not mounted.
func (d directory) check() error {
	info, err := os.Stat(string(d))
	if errors.Is(err, fs.ErrNotExist) || err == nil && !info.IsDir() {
		return fmt.Errorf("there is no directory %s: check its name, and that its disk is mounted", d)
	}
	return err
}

func (d directory) Put(_ context.Context, name string, r io.Reader, _ int64) error {
	if err := d.check(); err != nil {
		return err
	}
	err := writeFile(d.path(name), r)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("cannot write to %s: %w", d, errFull)
	}
	return err
}

func writeFile(path string, r io.Reader) error {
	dir := filepath.Dir(path)
	if _, err := os.Stat(dir); err != nil {
		if _, err := files.MkdirAll(dir); err != nil {
			return err
		}
	}
	f, err := os.CreateTemp(dir, filepath.Base(path)+"~")
	if err != nil {
		return err
	}
	_, err = io.Copy(&files.SyncingWriter{File: f}, r)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // otherwise it is pruned
		return err
	}
	return files.SyncParent(path)
}

func (d directory) Get(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.path(name))
}

func (d directory) List(ctx context.Context, prefix string, visit func(string)) error {
	if err := d.check(); err != nil {
		return err
	}
	return d.walk(ctx, prefix[:strings.LastIndex(prefix, "/")+1], func(name string) {
		if strings.HasPrefix(name, prefix) {
			visit(name)
		}
	})
}

// walk visits the objects below a folder, whose name is empty or ends with a slash. An archive has two
// levels of folders, which may be links.
func (d directory) walk(ctx context.Context, folder string, visit func(string)) error {
	entries, err := os.ReadDir(d.path(folder))
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // otherwise it was pruned meanwhile
		return err
	}
	for _, e := range entries {
		name := folder + e.Name()
		if strings.Count(name, "/") > 1 {
			visit(name)
		} else if name != "lost+found" && (e.IsDir() || linksElsewhere(d.path(name))) {
			if err := d.walk(ctx, name+"/", visit); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// linksElsewhere reports whether a path is a link to a folder, other than a second name for one beside it.
func linksElsewhere(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return true // reading it reports the error
	}
	target, _ := filepath.EvalSymlinks(path) // Stat has resolved both
	here, _ := filepath.EvalSymlinks(filepath.Dir(path))
	return info.IsDir() && filepath.Dir(target) != here
}

func (d directory) Delete(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = syscall.Rmdir(filepath.Dir(d.path(name))) // fails unless the folder is empty; os.Remove would remove a link
	return nil
}
