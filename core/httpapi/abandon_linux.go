package httpapi

import (
	"errors"

	"golang.org/x/sys/unix"
)

// socketClosed also sees an EOF behind unread data.
func socketClosed(fd uintptr) (closed, known bool) {
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		if !errors.Is(err, unix.EINTR) {
			return n > 0, err == nil
		}
	}
}
