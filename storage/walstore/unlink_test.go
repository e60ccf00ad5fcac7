package walstore

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/types"

	"github.com/forkbikash/keyval/logstore"
)

// deleteHookFS calls a function before it removes a file.
type deleteHookFS struct {
	types.VFS
	beforeDelete func()
}

func (h *deleteHookFS) Delete(dir, name string) error {
	h.beforeDelete()
	return h.VFS.Delete(dir, name)
}

func TestRemovingSegmentsDoesNotBlockAppends(t *testing.T) {
	disk, dir := &deleteHookFS{VFS: walfs.New()}, t.TempDir()
	opened, err := openOn(disk, dir, logstore.Options{}, minSegment)
	if err != nil {
		t.Fatal(err)
	}
	s, last := opened.(*Store), uint64(0)
	store := func(size int) {
		last++
		if err := s.StoreLog(&raft.Log{Index: last, Data: make([]byte, size)}); err != nil {
			t.Error(err)
		}
	}
	for _, size := range []int{minSegment, minSegment, 1} {
		store(size)
	}
	disk.beforeDelete = func() {
		if s.writing.TryLock() {
			s.writing.Unlock()
			store(1)
		}
	}
	if err := errors.Join(s.DeleteRange(1, 2), s.Close()); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "*.wal")); last != 5 || len(left) != 1 {
		t.Errorf("got %d appends during the removals and %d remaining segments, want 2 and 1", last-3, len(left))
	}
}
