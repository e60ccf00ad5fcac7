package sizing

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// startupGCPercent raises the heap size of the first collection from 4 MB to 16.
	startupGCPercent = 400
	// minGarbage is how many bytes a small heap may grow by between collections.
	minGarbage = 12 << 20
)

// DelayCollections lets a short command end without a collection, because the initializers of the program
// allocate almost enough to start one. It also spaces out those of a command that streams data through a small
// heap. It stops when the heap has grown, or the command chooses its own pace.
func DelayCollections() {
	if mayPace() {
		debug.SetGCPercent(startupGCPercent)
		afterCollection(startupGCPercent)
	}
}

// afterCollection adjusts the GC percentage after the next collection, if it is still the given one.
func afterCollection(percent int) {
	// Nothing refers to the pointer, so the next collection cleans it up.
	runtime.AddCleanup(new(*int), func(percent int) {
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		next := smallHeapPercent(live[0].Value.Uint64())
		if set := debug.SetGCPercent(next); set != percent {
			debug.SetGCPercent(set)
		} else if next != defaultGCPercent {
			afterCollection(next)
		}
	}, percent)
}

// smallHeapPercent returns the GC percentage that allows minGarbage, or the default if that allows more.
func smallHeapPercent(live uint64) int {
	return int(max(defaultGCPercent, min(100*minGarbage/max(live, 1), startupGCPercent)))
}
