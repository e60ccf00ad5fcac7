package raftguard

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// fakeSnapshots has snapshots, newest first, some of them damaged.
type fakeSnapshots struct {
	raft.SnapshotStore
	indexes []uint64
	damaged map[uint64]bool
}

func (f fakeSnapshots) List() ([]*raft.SnapshotMeta, error) {
	var metas []*raft.SnapshotMeta
	for _, i := range f.indexes {
		metas = append(metas, &raft.SnapshotMeta{ID: strings.Repeat("i", int(i)), Index: i})
	}
	return metas, nil
}

func (f fakeSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if f.damaged[uint64(len(id))] {
		return nil, nil, errors.New("CRC mismatch")
	}
	return &raft.SnapshotMeta{}, io.NopCloser(bytes.NewReader([]byte("x"))), nil
}

func TestCheckSnapshots(t *testing.T) {
	tests := []struct {
		name        string
		snapshots   []uint64
		damaged     map[uint64]bool
		first, last uint64
		gap         uint64 // an index that the log lacks
		refused     bool
	}{
		{name: "nothing"},
		{name: "log alone", first: 1, last: 9},
		{name: "snapshot alone", snapshots: []uint64{9}},
		{name: "both", snapshots: []uint64{9, 5}, first: 6, last: 12},
		{name: "no snapshot for the log", first: 4, last: 9, refused: true},
		{name: "gap after the snapshot", snapshots: []uint64{2}, first: 4, last: 9, refused: true},
		{name: "newest damaged, log reaches back", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, first: 6, last: 12},
		{name: "newest damaged, log too late", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, first: 7, last: 12, refused: true},
		{name: "newest damaged, log too short", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, first: 6, last: 8, refused: true},
		{name: "newest damaged, log with a gap before it", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, first: 4, last: 12, gap: 8, refused: true},
		{name: "newest damaged, log with a gap behind the older one", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, first: 3, last: 12, gap: 4},
		{name: "newest damaged, log empty", snapshots: []uint64{9, 5}, damaged: map[uint64]bool{9: true}, refused: true},
		{name: "only one and damaged, log whole", snapshots: []uint64{9}, damaged: map[uint64]bool{9: true}, first: 1, last: 12},
		{name: "only one and damaged, log cut", snapshots: []uint64{9}, damaged: map[uint64]bool{9: true}, first: 3, last: 12, refused: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			store := raft.NewInmemStore()
			for i := tt.first; i > 0 && i <= tt.last; i++ {
				if err := store.StoreLog(&raft.Log{Index: i}); err != nil {
					t.Fatal(err)
				}
			}
			if tt.gap > 0 {
				if err := store.DeleteRange(tt.gap, tt.gap); err != nil {
					t.Fatal(err)
				}
			}
			_, err := repairStoredState(fakeSnapshots{indexes: tt.snapshots, damaged: tt.damaged}, store, slog.New(slog.DiscardHandler))
			if (err != nil) != tt.refused {
				t.Errorf("got %v, want refused: %t", err, tt.refused)
			}
		})
	}
}

// twoSnapshots adds a newer snapshot, at another log index, in front of the store's.
type twoSnapshots struct {
	raft.SnapshotStore
	open func() (io.ReadCloser, error)
}

func (s twoSnapshots) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.SnapshotStore.List()
	if err != nil || len(metas) == 0 {
		return metas, err
	}
	newer := *metas[0]
	newer.ID, newer.Index = "newer", newer.Index+5
	return append([]*raft.SnapshotMeta{&newer}, metas...), nil
}

func (s twoSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if id != "newer" {
		return s.SnapshotStore.Open(id)
	}
	rc, err := s.open()
	return &raft.SnapshotMeta{ID: id}, rc, err
}

// Data that only the newest snapshot had is lost when a node starts from an older one.
func TestOlderSnapshot(t *testing.T) {
	for name, open := range map[string]func() (io.ReadCloser, error){
		"cannot be read":     func() (io.ReadCloser, error) { return nil, errors.New("CRC mismatch") },
		"cannot be restored": func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("other")), nil },
	} {
		t.Run(name, func(t *testing.T) {
			fault(t, func(l *lab) bool {
				_, err := l.tryStart("node", setup{snapshots: twoSnapshots{snapshotAt(l.T, 4, 2, `["old"]`), open}})
				return err == nil
			})
		})
	}
}

// unreadable is a snapshot store whose snapshots cannot be opened.
type unreadable struct{ raft.SnapshotStore }

func (unreadable) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	return nil, nil, errors.New("CRC mismatch")
}

// The only snapshot is damaged, and the log still has all its entries.
func TestDamagedSnapshotWithCompleteLog(t *testing.T) {
	fault(t, func(l *lab) bool {
		store := raft.NewInmemStore()
		if err := store.StoreLogs(entries(1, 1, "a", "b", "c")); err != nil {
			l.Fatal(err)
		}
		_, err := l.tryStart("node", setup{store: store, snapshots: unreadable{snapshotAt(l.T, 2, 1, `["a","b"]`)}})
		return err != nil
	})
}

// countedOpens counts how often snapshots are opened.
type countedOpens struct {
	raft.SnapshotStore
	n int
}

func (s *countedOpens) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.n++
	return s.SnapshotStore.Open(id)
}

// A store verifies a whole snapshot each time it is opened, so a start opens it once.
func TestSnapshotIsOpenedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, false)
		snapshots := &countedOpens{SnapshotStore: snapshotAt(t, 4, 2, `["old"]`)}
		if n := l.start("node", setup{snapshots: snapshots}); snapshots.n != 1 || n.AppliedIndex() != 4 {
			t.Errorf("opened %d times and restored up to %d, want once and 4", snapshots.n, n.AppliedIndex())
		}
	})
}
