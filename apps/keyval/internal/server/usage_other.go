//go:build !linux && !darwin

package server

// filesInUse returns 0: the number is unknown on this system.
func filesInUse() uint64 { return 0 }
