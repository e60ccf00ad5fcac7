package walstore

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/forkbikash/keyval/logstore"
)

var errFull = errors.New("no space left on device")

// fullFS cannot preallocate while it is full. Like raft-wal's file system, it leaves an empty file.
type fullFS struct {
	types.VFS
	full bool
}

func (f *fullFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if !f.full {
		return f.VFS.Create(dir, name, size)
	}
	file, err := f.VFS.Create(dir, name, 0)
	if err != nil {
		return nil, err
	}
	return nil, errors.Join(errFull, file.Close())
}

func TestScrubWithoutSpaceForASegment(t *testing.T) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	dir, disk := t.TempDir(), &fullFS{VFS: walfs.New()}
	s, err := openOn(disk, dir, logstore.Options{}, minSegment)
	check(err)
	check(s.StoreLogs([]*raft.Log{{Index: 1}, {Index: 2}}), s.DeleteRange(1, 1))
	disk.full = true
	if err := s.(logstore.Scrubber).Scrub(); !errors.Is(err, errFull) {
		t.Errorf("Scrub: got %v, want %v", err, errFull)
	}
	check(s.StoreLog(&raft.Log{Index: 3}))
	disk.full = false
	check(s.(logstore.Scrubber).Scrub(), s.Close())

	s, err = openOn(disk, dir, logstore.Options{}, minSegment)
	check(err)
	check(s.GetLog(2, new(raft.Log)), s.GetLog(3, new(raft.Log)), s.Close())
}

// stuckFS cannot delete files while it is stuck.
type stuckFS struct {
	types.VFS
	stuck bool
}

func (f *stuckFS) Delete(dir, name string) error {
	if f.stuck {
		return fs.ErrPermission
	}
	return f.VFS.Delete(dir, name)
}

func TestScrubFailsWhileASegmentCannotBeDeleted(t *testing.T) {
	disk := &stuckFS{VFS: walfs.New(), stuck: true}
	s, err := openOn(disk, t.TempDir(), logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.StoreLog(&raft.Log{Index: 1, Data: make([]byte, minSegment)}), s.StoreLog(&raft.Log{Index: 2}), s.DeleteRange(1, 1)); err != nil {
		t.Error(err)
	}
	if err := s.(logstore.Scrubber).Scrub(); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("Scrub: got %v, want %v", err, fs.ErrPermission)
	}
	disk.stuck = false
	if err := errors.Join(s.StoreLog(&raft.Log{Index: 3}), s.(logstore.Scrubber).Scrub(), s.GetLog(2, new(raft.Log)), s.Close()); err != nil {
		t.Error(err)
	}
}
