package walstore_test

import (
	"testing"

	"github.com/forkbikash/keyval/storage/synctrace"
	"github.com/forkbikash/keyval/storage/walstore"
)

// raft-wal updates its metadata, and creates the next segment, in the background.
func TestSyncsInOrder(t *testing.T) {
	synctrace.RunStore(t, walstore.Open, "segment=64KiB", `lock$|wal-meta\.db`)
}
