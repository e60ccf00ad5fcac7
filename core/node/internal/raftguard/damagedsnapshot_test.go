package raftguard

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A snapshot that was damaged in transit is gone at the next start.
func TestDamagedSnapshot(t *testing.T) {
	fault(t, func(l *lab) bool {
		snapshots, err := raft.NewFileSnapshotStoreWithLogger(l.TempDir(), 2, hclog.NewNullLogger())
		if err != nil {
			l.Fatal(err)
		}
		l.start("node", setup{snapshots: snapshots}, "node", "a")
		if l.peer("a").snapshot(`["kep`) {
			l.Error("it was taken")
		}
		metas, err := snapshots.List()
		if err != nil {
			l.Fatal(err)
		}
		return len(metas) > 0
	})
}
