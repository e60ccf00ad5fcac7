package sizing

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// defaultGCPercent is Go's default GOGC: garbage may grow as large as the live heap.
	defaultGCPercent = 100
	// smallHeap is the live heap size, in bytes, above which less garbage is allowed.
	smallHeap = 64 << 20
	// smallCommandHeap replaces it in a command, which has no requests that a collection would delay.
	smallCommandHeap = 16 << 20
)

// PaceNode limits the garbage of a node until stop is called.
func PaceNode() (stop func()) { return paceGarbage(smallHeap) }

// PaceCommand limits the garbage of a command that holds a state, until stop is called. By default, Go
// would let it grow as large as that state. It also calls [Budget].
func PaceCommand() (stop func()) {
	Budget()
	return paceGarbage(smallCommandHeap)
}

// PaceBuffers limits the garbage of a command whose heap is a few large buffers, which are cheap to collect,
// until stop is called.
func PaceBuffers() (stop func()) {
	if !mayPace() {
		return func() {}
	}
	before := debug.SetGCPercent(25)
	return func() { debug.SetGCPercent(before) }
}

// mayPace reports whether the process is keyval's, and its user has not set GOGC.
func mayPace() bool { return owned.Load() && os.Getenv("GOGC") == "" }

// objectBytes is the most that an object counts toward the time of a collection. Larger ones are values and
// buffers, which have no pointers to scan.
const objectBytes = 512

// garbagePercent returns the GC percentage for a live heap of the given bytes and objects. Garbage grows
// with the square root of a collection's time, which balances that time against memory saved (Kirisame et
// al., Optimal heap limits for reducing browser memory use, 2022).
func garbagePercent(live, objects, small float64) int {
	if live <= small {
		return defaultGCPercent
	}
	work := max(min(live, objects*objectBytes), small/4)
	return max(1, int(defaultGCPercent*math.Sqrt(small*work)/live))
}

// pacer updates the GC percentage after each collection.
type pacer struct {
	small float64 // see smallHeap

	mu      sync.Mutex
	stopped bool
}

// paceGarbage limits the garbage of a large heap until stop is called.
func paceGarbage(small float64) (stop func()) {
	if !mayPace() {
		return func() {}
	}
	p := &pacer{small: small}
	p.pace()
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stopped = true
		debug.SetGCPercent(defaultGCPercent)
	}
}

func (p *pacer) pace() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/objects:objects"}}
	metrics.Read(heap)
	debug.SetGCPercent(garbagePercent(float64(heap[0].Value.Uint64()), float64(heap[1].Value.Uint64()), p.small))
	// Nothing refers to the struct, so the next collection cleans it up.
	runtime.AddCleanup(&struct{ *pacer }{p}, (*pacer).pace, p)
}
