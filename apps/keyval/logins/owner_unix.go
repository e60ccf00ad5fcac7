//go:build unix

package logins

import (
	"io/fs"
	"os"
	"syscall"
)

// isOwn reports whether the current user owns the file.
func isOwn(info fs.FileInfo) bool {
	owner, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(owner.Uid) == os.Geteuid()
}
