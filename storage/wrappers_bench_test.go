package storage_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/memstore"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/shadow"
	"github.com/forkbikash/keyval/storage/stall"
	"github.com/forkbikash/keyval/storage/walstore"
	"github.com/forkbikash/keyval/storage/wrapped"
)

// timed adds a stall detector with keyval's default timeout.
func timed(s logstore.Store) logstore.Store {
	w, _ := stall.Wrap(s, 5*time.Second, nil)
	return w
}

func shadowedBy(open func() (logstore.Store, error), s logstore.Store) logstore.Store {
	s, _ = shadow.Wrap(s, shadow.Options{Open: open})
	return s
}

// asInKeyval adds the wrappers that a node has by default.
func asInKeyval(open logstore.Opener) logstore.Opener {
	return func(dir string, o logstore.Options) (logstore.Store, error) {
		s, _, err := wrapped.Open(open, dir, o, wrapped.Options{StallTimeout: 5 * time.Second, CheckFiles: true})
		return s, err
	}
}

// BenchmarkWrappedAppend appends a synced 256 B entry to the fastest durable store, with and without
// wrappers. A shadow candidate on the same disk syncs alongside the primary. One in memory shows the
// cost of the shadow itself.
func BenchmarkWrappedAppend(b *testing.B) {
	compareAppends(b, []contestant{
		{"unwrapped", walstore.Open},
		{"stall", wrappedBy(walstore.Open, timed)},
		{"unchecked-files", func(dir string, o logstore.Options) (logstore.Store, error) {
			s, _, err := wrapped.Open(walstore.Open, dir, o, wrapped.Options{StallTimeout: 5 * time.Second})
			return s, err
		}},
		{"as-in-keyval", asInKeyval(walstore.Open)},
		{"shadow-mem", wrappedBy(walstore.Open, func(s logstore.Store) logstore.Store {
			return shadowedBy(func() (logstore.Store, error) { return memstore.New(), nil }, s)
		})},
		{"shadow-pebble", wrappedBy(walstore.Open, func(s logstore.Store) logstore.Store {
			dir := b.TempDir()
			return shadowedBy(func() (logstore.Store, error) { return pebblestore.Open(dir, logstore.Options{}) }, s)
		})},
	})
}

type nothing struct{ logstore.Store }

func (nothing) StoreLog(*raft.Log) error { return nil }

// BenchmarkStallDetector measures the overhead of a stall detector on one call.
func BenchmarkStallDetector(b *testing.B) {
	s, entry := timed(nothing{}), new(raft.Log)
	for b.Loop() {
		if err := s.StoreLog(entry); err != nil {
			b.Fatal(err)
		}
	}
}
