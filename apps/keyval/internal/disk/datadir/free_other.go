//go:build !linux && !darwin

package datadir

// Free returns nil: the free space is unknown on this system.
func Free(string) *uint64 { return nil }

// onOtherDisk returns false: that is unknown on this system.
func onOtherDisk(_, _ string) bool { return false }
