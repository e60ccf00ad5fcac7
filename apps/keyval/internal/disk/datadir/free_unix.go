//go:build linux || darwin

package datadir

import "golang.org/x/sys/unix"

// Free returns the bytes available to this user on the disk that holds dir, or nil if unknown.
func Free(dir string) *uint64 {
	var disk unix.Statfs_t
	if unix.Statfs(dir, &disk) != nil {
		return nil
	}
	free := disk.Bavail * uint64(disk.Bsize)
	return &free
}

// onOtherDisk reports whether two directories are known to be on different file systems.
func onOtherDisk(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev != y.Dev
}
