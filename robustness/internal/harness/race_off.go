//go:build !race

package harness

// Race reports whether the tests have the race detector. With RaceFlag, [Build] does as they do.
const Race, RaceFlag = false, "-race=false"
