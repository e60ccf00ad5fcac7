package fleet

import (
	"errors"
	"net"
	"syscall"
)

// release closes l and frees its address. Closing alone does not: a child process that another
// goroutine is starting has a copy of the socket until it executes its program.
func release(l *net.TCPListener) error {
	raw, err := l.SyscallConn()
	if err == nil {
		controlErr := raw.Control(func(fd uintptr) { err = syscall.Shutdown(int(fd), syscall.SHUT_RD) })
		err = errors.Join(controlErr, err)
	}
	return errors.Join(err, l.Close())
}
