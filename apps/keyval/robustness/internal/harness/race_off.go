//go:build !race

package harness

const (
	// Race reports whether the tests have the race detector.
	Race = false
	// RaceFlag gives a program of [Build] the race detector if the tests have it.
	RaceFlag = "-race=false"
)
