package syncprobe

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"
)

// datasync skips the metadata that is not needed to read the data again.
func datasync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

// inMemory reports whether dir is known to be on tmpfs.
func inMemory(dir string) bool {
	const tmpfsMagic = 0x01021994
	var stat syscall.Statfs_t
	return syscall.Statfs(dir, &stat) == nil && stat.Type == tmpfsMagic
}

// blocksWritten returns how many blocks the process has dirtied or written directly.
func blocksWritten() int64 {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // a count that stays 0 is ignored
	return int64(u.Oublock)                        //nolint:unconvert // it has 32 bits on some systems
}

// dirtyBlocks returns how many blocks of the files below dir are only in the page cache. It leaves
// out those that it cannot count, which is all before Linux 6.5.
func dirtyBlocks(dir string) (blocks int64) {
	// A seccomp filter, such as systemd's, may kill the process for a call that it does not know.
	if mode, err := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0); mode != 0 || err != nil {
		return 0
	}
	const blockBytes = 512
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			blocks += dirtyPages(path) * int64(os.Getpagesize()) / blockBytes
		}
		return nil
	})
	return blocks
}

func dirtyPages(path string) int64 {
	f, err := os.Open(path)
	if err != nil {
		return 0
	}
	var stat unix.Cachestat_t
	_ = unix.Cachestat(uint(f.Fd()), new(unix.CachestatRange), &stat, 0) // the count stays 0
	_ = f.Close()
	return int64(stat.Dirty)
}
