package storage_test

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/forkbikash/keyval/logstore"
	"github.com/forkbikash/keyval/storage/boltstore"
	"github.com/forkbikash/keyval/storage/guard"
	"github.com/forkbikash/keyval/storage/pebblestore"
	"github.com/forkbikash/keyval/storage/walstore"
)

// BenchmarkGuardedAppend measures the guard's overhead, by appending one synced 256 B entry at a time
// to the same store with and without it.
func BenchmarkGuardedAppend(b *testing.B) {
	for _, c := range []contestant{{"bolt", boltstore.Open}, {"wal", walstore.Open}, {"pebble", pebblestore.Open}} {
		b.Run(c.name, func(b *testing.B) {
			compareAppends(b, []contestant{
				{"unguarded", c.open},
				{"on", guard.Opener(c.open, guard.Options{})},
				{"strict", guard.Opener(c.open, guard.Options{Mode: guard.Strict})},
			})
		})
	}
}

// BenchmarkGuardedOpen opens a log of 20,000 entries of 1 KiB, of which a snapshot covers all but the
// last 8,000, as just before Raft takes the next one. It compares no guard, a guard that does not know
// about the snapshot, and one that does.
func BenchmarkGuardedOpen(b *testing.B) {
	const length, snapshot = 20_000, 12_000
	for _, c := range durable {
		b.Run(c.name, func(b *testing.B) {
			dir := b.TempDir()
			fillForOpening(b, guarded(c.open), dir, length)
			ways := []contestant{
				{"unguarded", c.open},
				{"all", guarded(c.open)},
				{"needed", guard.Opener(c.open, guard.Options{Snapshot: snapshot})},
			}
			took := make([][]time.Duration, len(ways))
			for b.Loop() {
				for i, way := range ways {
					began := time.Now()
					s, err := way.open(dir, logstore.Options{})
					if err != nil {
						b.Fatal(err)
					}
					took[i] = append(took[i], time.Since(began))
					if err := s.Close(); err != nil {
						b.Fatal(err)
					}
				}
			}
			for i, way := range ways {
				b.ReportMetric(float64(median(took[i]).Microseconds())/1000, way.name+"-p50-ms")
			}
		})
	}
}

func fillForOpening(b *testing.B, open logstore.Opener, dir string, length uint64) {
	b.Helper()
	s, err := open(dir, logstore.Options{})
	if err != nil {
		b.Fatal(err)
	}
	for next := uint64(1); next <= length; {
		logs := make([]*raft.Log, 1000)
		for i := range logs {
			logs[i] = &raft.Log{Index: next, Term: 1, Data: make([]byte, 1<<10)}
			next++
		}
		if err := s.StoreLogs(logs); err != nil {
			b.Fatal(err)
		}
	}
	if err := s.Close(); err != nil {
		b.Fatal(err)
	}
}
