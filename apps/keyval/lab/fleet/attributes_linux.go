package fleet

import "syscall"

// attributes makes a child die with this process, even if this one is killed, and shields it
// from a terminal's Ctrl-C: the parent decides when the child ends.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
