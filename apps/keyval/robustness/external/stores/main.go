// Command stores checks log stores against every rule, both as published and as keyval
// ships them, and writes a scorecard. See -h.
package main

import (
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/logstore/certify"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/sqlitestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

func main() { certify.Main(contestants()...) }

// contestants returns each store as published, followed by keyval's version of it. The
// published stores are opened as their documentation shows, with their own defaults.
func contestants() []certify.Store {
	published := []string{"unknown-setting", "read-only"} // features that they lack
	return []certify.Store{
		{Name: "raft-boltdb", Module: "github.com/hashicorp/raft-boltdb/v2", Open: openRaftBoltDB, Lacks: published},
		{Name: "bolt", Open: guard.Opener(boltstore.Open, guard.Options{})},
		{Name: "raft-wal", Module: "github.com/hashicorp/raft-wal", Open: openRaftWAL, Lacks: published},
		{Name: "wal", Open: guard.Opener(walstore.Open, guard.Options{})},
		{Name: "badger", Module: "github.com/dgraph-io/badger/v4", Open: openBadger, Lacks: published},
		{Name: "tidwall-wal", Module: "github.com/tidwall/wal", Open: openTidwall, Lacks: published},
		{Name: "pebblestore", Open: pebblestore.Open}, // keyval's own, so there is no published version
		{Name: "pebble", Open: guard.Opener(pebblestore.Open, guard.Options{})},
		{Name: "sqlitestore", Open: sqlitestore.Open}, // as above
		{Name: "sqlite", Open: guard.Opener(sqlitestore.Open, guard.Options{})},
		{Name: "raft.InmemStore", Module: "github.com/hashicorp/raft", Open: openInmem, Volatile: true, Lacks: published},
		{Name: "inmem", Open: wrapped(memstore.Open), Volatile: true},
	}
}

// wrapped adds the wrapper that a node puts around an in-memory store.
func wrapped(open logstore.Opener) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, err := open(dir, o)
		if err != nil {
			return nil, err
		}
		return guard.Wrap(s, nil), nil
	}
}

func openRaftBoltDB(dir string, _ logstore.Options) (logstore.Store, error) {
	return raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
}

func openRaftWAL(dir string, _ logstore.Options) (logstore.Store, error) { return wal.Open(dir) }

// inmem is raft's store, which has no Close.
type inmem struct {
	*raft.InmemStore
	io.Closer
}

func openInmem(string, logstore.Options) (logstore.Store, error) {
	return inmem{raft.NewInmemStore(), io.NopCloser(nil)}, nil
}
