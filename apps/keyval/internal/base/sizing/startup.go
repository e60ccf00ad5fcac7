package sizing

import (
	"runtime"
	"runtime/debug"
)

// startupGCPercent raises the heap size of the first collection from 4 MB to 16.
const startupGCPercent = 400

// DelayFirstCollection lets a short command end without a collection. The initializers of the program
// allocate almost enough to start one.
func DelayFirstCollection() {
	if !mayPace() {
		return
	}
	debug.SetGCPercent(startupGCPercent)
	// Nothing refers to the pointer, so the first collection cleans it up.
	runtime.AddCleanup(new(*int), func(struct{}) {
		if set := debug.SetGCPercent(defaultGCPercent); set != startupGCPercent {
			debug.SetGCPercent(set) // a command has chosen its own pace
		}
	}, struct{}{})
}
