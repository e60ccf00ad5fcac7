//go:build unix

package doctor

import (
	"io/fs"
	"os"
	"syscall"
)

// ownerOf returns the user ID of a file's owner, or -1 if it is unknown.
func ownerOf(info fs.FileInfo) int {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(s.Uid)
	}
	return -1
}

// sameDisk reports whether two directories are on the same file system.
func sameDisk(a, b string) bool {
	one, err := os.Stat(a)
	if err != nil {
		return false
	}
	other, err := os.Stat(b)
	if err != nil {
		return false
	}
	x, ok := one.Sys().(*syscall.Stat_t)
	y, too := other.Sys().(*syscall.Stat_t)
	return ok && too && x.Dev == y.Dev
}
