//go:build race

package program_test

// raceDetector reports whether the tests run with the race detector. If so, the binary is built with it
// too.
const raceDetector = true
