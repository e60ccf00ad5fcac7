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

// mappable returns what the rlimits leave for the heap. They also count what the Go runtime maps and
// reserves beside it, although little of that is ever touched.
func mappable() uint64 {
	left := uint64(math.MaxInt64)
	for resource, idle := range map[int]uint64{unix.RLIMIT_DATA: 96 << 20, unix.RLIMIT_AS: 1344 << 20} {
		if limit := softLimit(resource); limit < math.MaxInt64 {
			left = min(left, max(limit-min(limit, idle), 32<<20))
		}
	}
	return left
}

func softLimit(resource int) uint64 {
	var l unix.Rlimit
	if unix.Getrlimit(resource, &l) != nil {
		return math.MaxUint64
	}
	return uint64(l.Cur) //nolint:unconvert // it is signed on some systems
}
