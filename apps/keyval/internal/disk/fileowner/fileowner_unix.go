//go:build unix

package fileowner

import (
	"io/fs"
	"syscall"
)

// ID returns the user ID of a file's owner, or -1 if it is unknown.
func ID(info fs.FileInfo) int {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(s.Uid)
	}
	return -1
}
