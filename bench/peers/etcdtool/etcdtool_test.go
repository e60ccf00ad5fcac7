package etcdtool

import (
	"testing"
	"time"
)

const summary = `
Summary:
  Total:	1.25 secs.
  Requests/sec:	800.5

Latency distribution:
  50% in 6.25e-05 secs.
  90% in 0.125 secs.
  99% in 0.5 secs.
  99.9% in 2 secs.
`

func TestParse(t *testing.T) {
	got, err := parse(summary)
	if err != nil || got.PerSecond != 800.5 || got.P50 != 62500*time.Nanosecond || got.P99 != 500*time.Millisecond {
		t.Errorf("got %+v, %v; want 800.5 a second, p50 62.5µs, p99 500ms", got, err)
	}
	for _, out := range []string{"", summary + "\nError distribution:\n  [3]\tetcdserver: request timed out\n"} {
		if _, err := parse(out); err == nil {
			t.Errorf("parse(%q) succeeded, want an error", out)
		}
	}
}
