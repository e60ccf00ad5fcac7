//go:build unix && !linux

package httpapi

import (
	"errors"
	"syscall"
	"time"
)

// socketClosed cannot see past unread data. Go's sockets do not block.
func socketClosed(fd uintptr) (closed, known bool) {
	n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	closed = err == nil && n == 0 || errors.Is(err, syscall.ECONNRESET)
	return closed, closed || errors.Is(err, syscall.EAGAIN)
}

func socketSilence(uintptr) time.Duration { return 0 }
