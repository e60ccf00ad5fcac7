//go:build !linux

package cli

// disableCoreDumps does nothing: other systems write no core dumps by default.
func disableCoreDumps() {}
