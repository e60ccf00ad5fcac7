//go:build unix

package client

import (
	"io/fs"
	"os"
	"syscall"
)

// isOpenToOthers reports whether the current user owns the file and others can access it. A
// file with another owner, such as one mounted into a container, is that owner's
// responsibility.
func isOpenToOthers(info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	return info.Mode().IsRegular() && info.Mode().Perm()&0o077 != 0 && (!ok || int(owner.Uid) == os.Getuid())
}
