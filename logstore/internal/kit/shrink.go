package kit

import "slices"

// Shrink returns a subsequence of steps that still fails, by delta debugging: it leaves out
// halves, then quarters, and so on down to single steps. It calls fails at most tries times,
// each time with a new slice that is not empty. The caller has seen steps fail, so they are
// the result if nothing shorter does.
func Shrink[S any](steps []S, tries int, fails func([]S) bool) []S {
	for size := len(steps) / 2; size > 0; {
		before := len(steps)
		for end := len(steps); end > 0 && tries > 0; end -= size {
			shorter := slices.Concat(steps[:max(end-size, 0)], steps[end:])
			if len(shorter) == 0 {
				break
			}
			if tries--; fails(shorter) {
				steps = shorter
			}
		}
		// Leaving out one step can make another unnecessary, so single steps are tried again.
		if size > 1 || len(steps) == before {
			size /= 2
		}
	}
	return steps
}
