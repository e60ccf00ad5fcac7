package raftguard

import (
	"strings"
	"testing"
	"testing/synctest"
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
		for range 1000 { // small entries are retained by count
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

// A snapshot waits for the replay of the log, but not for entries that are never applied.
func TestSnapshotAwaitsReplay(t *testing.T) {
	for _, stored := range []uint64{50, 1000} {
		synctest.Test(t, func(t *testing.T) {
			r := &Raft{ctx: t.Context()}
			r.size.add([]*raft.Log{{Index: 1}})
			go func() {
				for i := range uint64(49) {
					time.Sleep(replayPause / 7)
					r.size.add([]*raft.Log{{Index: i + 2}})
				}
			}()
			if !r.awaitReplay(stored) || r.size.index() != 50 {
				t.Errorf("with %d entries stored, it waited until entry %d, want 50", stored, r.size.index())
			}
		})
	}
}

func TestSnapshotLags(t *testing.T) {
	mebibyte := []*raft.Log{{Index: 1, Data: make([]byte, 1<<20)}}
	for _, test := range []struct {
		name string
		due  uint64
		want int // MiB of log from which the snapshot lags; 0 for never
	}{{"small state", 64 << 20, 32}, {"large state", 800 << 20, 200}, {"no limit", 0, 0}} {
		r, got := new(Raft), 0
		r.size.isDue(test.due)
		r.size.add(mebibyte)
		r.size.beginSnapshot()
		for n := 1; n < 1000 && got == 0; n++ {
			if r.size.add(mebibyte); r.SnapshotLags() {
				got = n
			}
		}
		if got != test.want {
			t.Errorf("%s: the snapshot lags from %d MiB, want %d", test.name, got, test.want)
		}
	}
}
