package counts

import (
	"testing"
	"time"

	"github.com/forkbikash/keyval/core/node"
)

func TestDataRequests(t *testing.T) {
	var m Counts
	m.Request("/key/{key}", 200, 0)
	m.Request("/key/{key}", 404, 0)
	m.Request("/txn", 504, 0)
	m.Request("/etcdserverpb.KV/Put", 503, 0)
	m.Request("/readyz", 503, 0)
	m.Request("/status", 200, 0)
	if total, failed := m.DataRequests(); total != 4 || failed != 2 {
		t.Errorf("got %d requests and %d failures, want 4 and 2", total, failed)
	}
}

func TestCommitsCountsOnlyWrites(t *testing.T) {
	var m Counts
	m.Commit(node.Commit{Commands: 1, Replicated: time.Second})
	m.Commit(node.Commit{Commands: 3, Writes: 2, Replicated: time.Millisecond})
	m.Commit(node.Commit{Commands: 1, Writes: 1, Replicated: time.Minute})
	want := [17]uint64{3: 1, 16: 1}
	if writes, entries := m.Commits(); writes != 3 || [17]uint64(entries) != want {
		t.Errorf("got %d writes in the entries %v, want 3 in %v", writes, entries, want)
	}
}
