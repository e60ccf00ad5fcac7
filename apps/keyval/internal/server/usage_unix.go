//go:build linux || darwin

package server

import "os"

// filesInUse returns how many files and connections the process has open.
func filesInUse() uint64 {
	open, err := os.ReadDir("/dev/fd")
	if err != nil {
		return 0
	}
	return uint64(len(open))
}
