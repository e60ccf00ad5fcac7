//go:build long

package main

import (
	"testing"

	"github.com/forkbikash/keyval/logstore/logstoretest"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/sqlitestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

// BenchmarkStores compares the SQLite store with the built-in ones.
func BenchmarkStores(b *testing.B) {
	logstoretest.BenchCompare(b,
		logstoretest.Contestant{Name: "wal", Open: walstore.Open},
		logstoretest.Contestant{Name: "bolt", Open: boltstore.Open},
		logstoretest.Contestant{Name: "sqlite", Open: sqlitestore.Open})
}
