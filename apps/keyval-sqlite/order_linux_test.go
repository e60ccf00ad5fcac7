package main

import (
	"testing"

	"github.com/forkbikash/keyval/storage/sqlitestore"
	"github.com/forkbikash/keyval/storage/synctrace"
)

// This test is here because the module of sqlitestore does not depend on that of synctrace.
func TestStoreSyncsInOrder(t *testing.T) {
	synctrace.RunStore(t, sqlitestore.Open, "", `lock$|/new\.db|-shm$`)
}
