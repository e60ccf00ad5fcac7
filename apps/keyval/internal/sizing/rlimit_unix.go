//go:build unix

package sizing

import (
	"math"

	"golang.org/x/sys/unix"
)

// OpenFiles returns the limit on open files.
func OpenFiles() uint64 { return softLimit(unix.RLIMIT_NOFILE) }

// Rlimit returns the process's memory rlimit, regardless of any container limit.
func Rlimit() int64 {
	return int64(min(softLimit(unix.RLIMIT_AS), softLimit(unix.RLIMIT_DATA), math.MaxInt64))
}

func softLimit(resource int) uint64 {
	var l unix.Rlimit
	if unix.Getrlimit(resource, &l) != nil {
		return math.MaxUint64
	}
	return uint64(l.Cur) //nolint:unconvert // it is signed on some systems
}
