package syncprobe

import (
	"os"
	"syscall"
)

// datasync skips the metadata that is not needed to read the data again.
func datasync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

// inMemory reports whether dir is known to be on tmpfs.
func inMemory(dir string) bool {
	const tmpfsMagic = 0x01021994
	var fs syscall.Statfs_t
	return syscall.Statfs(dir, &fs) == nil && fs.Type == tmpfsMagic
}

// blocksWritten returns how many blocks the process has dirtied or written directly.
func blocksWritten() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // a count that stays 0 is ignored
	return int64(u.Oublock)                        //nolint:unconvert // it has 32 bits on some systems
}
