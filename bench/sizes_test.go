//go:build long

package bench

import (
	"context"
	"fmt"
	"testing"
	"time"
)

// BenchmarkSizes measures common operations on a node with 100,000 keys, 1,000 leases, 100 locks or 90
// watches, and with ten and a hundred times as many. It reports the total time in ms.
func BenchmarkSizes(b *testing.B) {
	program := build(b)
	times := []int{1, 10, 100}
	if testing.Short() {
		times = times[:1]
	}
	for _, n := range times {
		if err := measureSized(b, program, n); err != nil {
			b.Fatal(err)
		}
	}
}

func measureSized(b *testing.B, program string, times int) error {
	b.Helper()
	s, err := startSized(b.Context(), program, b.TempDir(), times)
	if err != nil {
		return err
	}
	defer s.close()
	for _, step := range []struct {
		name string
		do   func(context.Context) (time.Duration, error)
	}{
		{"import", s.importKeys},
		{"export", s.exportKeys},
		{"list-1000-keys", s.list},
		{"follower-joins", s.join},
		{"start-after-kill", s.restart},
		{"delete-all", s.deleteAll},
		{"leases", s.grantLeases},
		{"locks", s.takeLocks},
		{"watches", s.tellWatches},
	} {
		took, err := step.do(b.Context())
		if err != nil {
			return fmt.Errorf("%s, %d times: %w", step.name, times, err)
		}
		b.Run(fmt.Sprintf("what=%s/times=%d", step.name, times), func(b *testing.B) {
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(took.Seconds()*1e3, "ms")
		})
	}
	b.Run(fmt.Sprintf("what=longest-read/times=%d", times), func(b *testing.B) {
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(s.longestRead.Seconds()*1e3, "ms")
	})
	return nil
}
