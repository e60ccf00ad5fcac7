//go:build !unix

package client

import "io/fs"

// isOpenToOthers returns false: the directory's ACL governs access, not the file mode.
func isOpenToOthers(fs.FileInfo) bool { return false }
