package harness

import "syscall"

// dieWithParent makes a process exit with the test, even if the test is killed.
func dieWithParent() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
