//go:build !linux

package app

// disableCoreDumps does nothing: other systems write no core dumps by default.
func disableCoreDumps() {}
