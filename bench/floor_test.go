//go:build long

package bench

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// BenchmarkDiskFloor measures the lower bound for any durable write: one writer writes and syncs 256
// bytes, to a growing file, into previously written space, and repeatedly in one place.
func BenchmarkDiskFloor(b *testing.B) {
	const record, room = 256, 64 << 20
	for _, c := range []struct {
		name      string
		allocated int
		at        func(n int) int64
	}{
		{"growing", 0, func(n int) int64 { return int64(n) * record }},
		{"preallocated", room, func(n int) int64 { return int64(n) * record % room }},
		{"overwritten", record, func(int) int64 { return 0 }},
	} {
		b.Run("file="+c.name, func(b *testing.B) {
			f, err := os.Create(filepath.Join(b.TempDir(), "log"))
			if err != nil {
				b.Fatal(err)
			}
			defer f.Close() //nolint:errcheck // already synced
			if _, err := f.Write(make([]byte, c.allocated)); err != nil {
				b.Fatal(err)
			}
			if err := f.Sync(); err != nil {
				b.Fatal(err)
			}
			var m measured
			data := make([]byte, record)
			for n := 0; b.Loop(); n++ {
				began := time.Now()
				if err := writeSynced(f, data, c.at(n)); err != nil {
					b.Fatal(err)
				}
				m.latencies = append(m.latencies, time.Since(began))
			}
			slices.Sort(m.latencies)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(microseconds(m.percentile(500)), "p50-µs")
			b.ReportMetric(microseconds(m.percentile(990)), "p99-µs")
		})
	}
}
