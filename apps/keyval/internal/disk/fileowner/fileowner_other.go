//go:build !unix

package fileowner

import "io/fs"

// ID returns -1: this platform has no user IDs.
func ID(fs.FileInfo) int { return -1 }
