//go:build !linux

package doctor

// fileSystemOf is not implemented on this platform.
func fileSystemOf(string) fileSystem { return fileSystem{} }

// clockUnsynced is not implemented on this platform.
func clockUnsynced() bool { return false }
