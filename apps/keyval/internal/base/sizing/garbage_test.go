package sizing

import (
	"runtime"
	"runtime/metrics"
	"testing"
)

func TestGarbagePercent(t *testing.T) {
	for _, c := range []struct {
		live, objectSize float64 // in MiB, and in bytes
		want             int
	}{
		{0, 100, 100},
		{64, 100, 100},
		{256, 100, 50},
		{1 << 10, 512, 25},
		{16 << 10, 100, 6},
		{64, 8 << 10, 100},
		{1 << 10, 8 << 10, 6},
		{256, 1 << 20, 12},
		{16 << 10, 1 << 20, 1},
	} {
		if got := garbagePercent(c.live*(1<<20), c.live*(1<<20)/c.objectSize, smallHeap); got != c.want {
			t.Errorf("%v MiB live in objects of %v bytes: got %d %%, want %d", c.live, c.objectSize, got, c.want)
		}
	}
}

func gcPercent() uint64 {
	s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}

// The percentage follows the live heap up and down, and returns to the default.
func TestPaceGarbage(t *testing.T) {
	t.Setenv("GOGC", "")
	own(t)
	stop := paceGarbage(16 << 20)
	for _, c := range []struct {
		live int
		want func(percent uint64) bool
	}{
		{1 << 10, func(p uint64) bool { return p == 100 }},
		{256 << 20, func(p uint64) bool { return p <= 25 }},
		{1 << 10, func(p uint64) bool { return p == 100 }},
	} {
		state := make([]byte, c.live)
		for !c.want(gcPercent()) {
			runtime.GC()
		}
		runtime.KeepAlive(state)
	}
	state := make([]byte, 256<<20)
	runtime.GC()
	stop()
	runtime.GC()
	if got := gcPercent(); got != 100 {
		t.Errorf("stopped: got %d %%, want 100", got)
	}
	runtime.KeepAlive(state)
}

// An explicit GOGC is honored.
func TestPaceGarbageWithGOGC(t *testing.T) {
	t.Setenv("GOGC", "100")
	state := make([]byte, 256<<20)
	runtime.GC()
	defer paceGarbage(1 << 20)()
	if got := gcPercent(); got != 100 {
		t.Errorf("got %d %%, want 100", got)
	}
	runtime.KeepAlive(state)
}
