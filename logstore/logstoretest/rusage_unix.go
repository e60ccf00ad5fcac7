//go:build unix

package logstoretest

import (
	"io/fs"
	"syscall"
	"time"
)

// effortSoFar returns the resource usage of this process.
func effortSoFar() effort {
	var used syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &used) != nil {
		return effort{}
	}
	return effort{time.Duration(used.Utime.Nano() + used.Stime.Nano()), int64(used.Oublock)} //nolint:unconvert // it is shorter on some systems
}

// diskUsage returns the disk space that a file uses.
func diskUsage(file fs.FileInfo) int64 {
	if stat, ok := file.Sys().(*syscall.Stat_t); ok {
		return stat.Blocks * 512
	}
	return file.Size()
}
