//go:build !unix

package files

import "io/fs"

// Owner returns -1: this platform has no user IDs.
func Owner(fs.FileInfo) int { return -1 }
