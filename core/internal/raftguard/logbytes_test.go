package raftguard

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A few large entries are written: the log is bounded by their size.
func TestLogBytes(t *testing.T) {
	fault(t, func(l *lab) bool {
		store := raft.NewInmemStore()
		n := l.start("node", setup{store: store, bytes: 4 << 20}, "node")
		l.leader(n)
		for range 100 {
			if err := n.Apply([]byte(strings.Repeat("v", 256<<10)), 0).Error(); err != nil {
				l.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		kept := func() uint64 {
			first, err := store.FirstIndex()
			if err != nil {
				l.Fatal(err)
			}
			return n.LastIndex() - first
		}
		shows := kept() > 40
		for range 1000 { // small ones stay by their number
			if err := n.Apply([]byte("v"), 0).Error(); err != nil {
				l.Fatal(err)
			}
		}
		if err := n.Raft.Snapshot().Error(); err != nil || kept() < 1000 {
			l.Errorf("of small entries %d are left behind a snapshot: %v", kept(), err)
		}
		return shows
	})
}
