//go:build unix

package server

import (
	"math"

	"golang.org/x/sys/unix"
)

// openFiles returns the limit on open files.
func openFiles() uint64 { return softLimit(unix.RLIMIT_NOFILE) }

// memoryOfProcess returns the process's memory rlimit, regardless of any container limit.
func memoryOfProcess() int64 {
	return int64(min(softLimit(unix.RLIMIT_AS), softLimit(unix.RLIMIT_DATA), math.MaxInt64))
}

func softLimit(resource int) uint64 {
	var l unix.Rlimit
	if unix.Getrlimit(resource, &l) != nil {
		return math.MaxUint64
	}
	return uint64(l.Cur) //nolint:unconvert // it is signed on some systems
}
