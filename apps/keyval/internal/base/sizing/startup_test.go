package sizing

import (
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

func TestSmallHeapPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 3 << 20: 400, 6 << 20: 200, 12 << 20: 100, 1 << 30: 100} {
		if got := smallHeapPercent(live); got != want {
			t.Errorf("%d bytes live: got %d %%, want %d", live, got, want)
		}
	}
}

// The percentage falls as the heap grows, down to the default.
func TestDelayCollections(t *testing.T) {
	t.Setenv("GOGC", "")
	own(t)
	defer debug.SetGCPercent(defaultGCPercent)
	DelayCollections()
	for _, c := range []struct{ live, least, most uint64 }{{4 << 20, 101, 300}, {16 << 20, 100, 100}} {
		state := make([]byte, c.live)
		for end := time.Now().Add(time.Minute); gcPercent() < c.least || gcPercent() > c.most; runtime.GC() {
			if time.Now().After(end) {
				t.Fatalf("%d bytes live: got %d %%, want %d to %d", c.live, gcPercent(), c.least, c.most)
			}
		}
		runtime.KeepAlive(state)
	}
}
