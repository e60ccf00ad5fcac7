//go:build !unix

package logins

import "io/fs"

// isOwn returns true: a replaced file gets the ACL of its directory.
func isOwn(fs.FileInfo) bool { return true }
