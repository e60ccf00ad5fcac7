package httpapi

import (
	"errors"
	"time"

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

// socketSilence returns a lower bound of the time since a socket last received data.
func socketSilence(fd uintptr) time.Duration {
	const tick = 10 * time.Millisecond // the kernel's coarsest
	info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err != nil {
		return 0
	}
	return time.Duration(info.Last_data_recv)*time.Millisecond - tick
}
