//go:build long

package main

import (
	"slices"
	"testing"

	"github.com/forkbikash/keyval/logstore/certify"
	"github.com/forkbikash/keyval/logstore/logstoretest"
)

// BenchmarkStores compares the durable stores as keyval ships them. make bench-log-stores runs it.
func BenchmarkStores(b *testing.B) {
	shipped := slices.DeleteFunc(contestants(), func(s certify.Store) bool {
		return !slices.Contains([]string{"bolt", "wal", "pebble", "sqlite"}, s.Name)
	})
	logstoretest.BenchCompare(b, shipped[0], shipped[1:]...)
}
