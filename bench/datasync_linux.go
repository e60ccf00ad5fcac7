package bench

import (
	"os"
	"syscall"
)

// datasync skips the metadata that is not needed to read the data again.
func datasync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
