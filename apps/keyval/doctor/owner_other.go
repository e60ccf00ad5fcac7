//go:build !unix

package doctor

import "io/fs"

// ownerOf is not implemented on this platform.
func ownerOf(fs.FileInfo) int { return -1 }

// sameDisk assumes that a log outside dir, reached through a link, is on another disk.
func sameDisk(dir, log string) bool {
	return dir == log || len(log) > len(dir) && log[:len(dir)] == dir
}
