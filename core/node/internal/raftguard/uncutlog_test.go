package raftguard

import (
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"
)

func TestDropCovered(t *testing.T) {
	tests := []struct {
		name              string
		snapshots         []uint64
		first, last, kept uint64
		term              uint64 // of the log's entries; the snapshots have term 0
		begins            uint64 // the log's new first index, if it changed
	}{
		{name: "nothing"},
		{name: "log alone", first: 1, last: 9, kept: 9},
		{name: "snapshot alone", snapshots: []uint64{9}},
		{name: "log beyond the snapshot", snapshots: []uint64{9, 5}, first: 6, last: 12, kept: 12},
		{name: "log up to the snapshot", snapshots: []uint64{9, 5}, first: 6, last: 9, kept: 9},
		{name: "log before the snapshot", snapshots: []uint64{9, 5}, first: 6, last: 8},
		{name: "another log behind the snapshot", snapshots: []uint64{9}, first: 1, last: 12, term: 1, begins: 10, kept: 12},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			store := raft.NewInmemStore()
			for i := tt.first; i > 0 && i <= tt.last; i++ {
				if err := store.StoreLog(&raft.Log{Index: i, Term: tt.term}); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := repairStoredState(fakeSnapshots{indexes: tt.snapshots}, store, slog.New(slog.DiscardHandler)); err != nil {
				t.Fatal(err)
			}
			if last, err := store.LastIndex(); err != nil || last != tt.kept {
				t.Errorf("the log ends at %d, %v, want %d", last, err, tt.kept)
			}
			if first, err := store.FirstIndex(); err != nil || tt.begins > 0 && first != tt.begins {
				t.Errorf("the log begins at %d, %v, want %d", first, err, tt.begins)
			}
		})
	}
}

// snapshotAt returns a store with a snapshot up to index.
func snapshotAt(t *testing.T, index, term uint64, data string) *raft.InmemSnapshotStore {
	t.Helper()
	snapshots := raft.NewInmemSnapshotStore()
	_, wire := raft.NewInmemTransport("")
	sink, err := snapshots.Create(1, index, term, members("node", "a"), 1, wire)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write([]byte(data)); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	return snapshots
}

// A node was killed after it had installed a snapshot, and before it had truncated its log.
func TestLogNotTruncatedAfterSnapshot(t *testing.T) {
	fault(t, func(l *lab) bool {
		store := contiguous{raft.NewInmemStore()}
		if err := store.StoreLogs(entries(1, 1, "a", "b", "c")); err != nil {
			l.Fatal(err)
		}
		l.start("node", setup{store: store, snapshots: snapshotAt(l.T, 9, 2, `["new"]`)})
		return !l.peer("a").append(raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 9, PrevLogTerm: 2, Entries: entries(2, 10, "newer")})
	})
}
