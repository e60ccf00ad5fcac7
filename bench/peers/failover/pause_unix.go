//go:build unix

package main

import "syscall"

// pause stops a process until resume is called.
func pause(pid int) (resume func() error, err error) {
	return func() error { return syscall.Kill(pid, syscall.SIGCONT) }, syscall.Kill(pid, syscall.SIGSTOP)
}
