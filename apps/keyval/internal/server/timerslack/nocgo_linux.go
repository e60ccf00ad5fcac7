//go:build !cgo

package timerslack

import (
	"syscall"

	"golang.org/x/sys/unix"
)

func relaxThreads() {
	_, _, _ = syscall.AllThreadsSyscall(syscall.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(relaxed), 0)
}
