//go:build unix

package doctor

import (
	"os"
	"syscall"
)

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
