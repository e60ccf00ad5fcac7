package raftguard

import (
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// badSector is a snapshot store in which one snapshot opens, but cannot be read.
type badSector struct {
	raft.SnapshotStore
	id atomic.Value
}

func (s *badSector) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, state, err := s.SnapshotStore.Open(id)
	if err == nil && s.id.Load() == id {
		return meta, io.NopCloser(iotest.ErrReader(syscall.EIO)), state.Close()
	}
	return meta, state, err
}

func TestLeaderReplacesUnreadableSnapshot(t *testing.T) {
	for name, harm := range map[string]func(s *badSector, dir string) error{
		"damaged":    func(_ *badSector, dir string) error { return os.Truncate(filepath.Join(dir, "state.bin"), 1) },
		"deleted":    func(_ *badSector, dir string) error { return os.RemoveAll(dir) },
		"no folder":  func(_ *badSector, dir string) error { return os.RemoveAll(filepath.Dir(dir)) },
		"read error": func(s *badSector, dir string) error { s.id.Store(filepath.Base(dir)); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			fault(t, func(l *lab) bool {
				must := func(err error) {
					l.Helper()
					if err != nil {
						l.Fatal(err)
					}
				}
				dir := l.TempDir()
				files, err := raft.NewFileSnapshotStoreWithLogger(dir, 2, hclog.NewNullLogger())
				must(err)
				store := &badSector{SnapshotStore: files}
				leader := l.leader(l.start("a", setup{snapshots: store, config: func(c *raft.Config) { c.TrailingLogs = 1 }}, "a"))
				for range 10 {
					must(leader.Apply([]byte("v"), 0).Error())
				}
				must(leader.Raft.Snapshot().Error())
				all, err := store.List()
				must(err)
				must(harm(store, filepath.Join(dir, "snapshots", all[0].ID)))

				joining := l.start("b", setup{}, "a")
				must(leader.AddNonvoter("b", "b", 0, 0).Error())
				time.Sleep(10 * time.Second)
				return joining.AppliedIndex() < all[0].Index
			})
		})
	}
}
