package slowlink

import (
	"context"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// A timer sleeps on a timerfd. Go's own timers wait in epoll, which counts whole milliseconds, and
// so would make a round trip of 2 ms up to twice as long.
type timer struct {
	ctx     context.Context
	file    *os.File // nil if the kernel has no timerfd to spare
	release func() bool
	fd      uintptr
}

// newTimer returns a timer that stops sleeping when ctx ends.
func newTimer(ctx context.Context) *timer {
	const clockMonotonic = 1
	t := &timer{ctx: ctx}
	fd, _, errno := syscall.RawSyscall(syscall.SYS_TIMERFD_CREATE, clockMonotonic, syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0)
	if errno == 0 {
		t.fd, t.file = fd, os.NewFile(fd, "timerfd")
		t.release = context.AfterFunc(ctx, func() { _ = t.file.SetReadDeadline(time.Now()) })
	}
	return t
}

func (t *timer) sleepUntil(at time.Time) error {
	d := time.Until(at)
	if d <= 0 || t.file == nil {
		return sleep(t.ctx, at)
	}
	spec := struct{ interval, value syscall.Timespec }{value: syscall.NsecToTimespec(int64(d))}
	if _, _, errno := syscall.RawSyscall6(syscall.SYS_TIMERFD_SETTIME, t.fd, 0, uintptr(unsafe.Pointer(&spec)), 0, 0, 0); errno != 0 {
		return os.NewSyscallError("timerfd_settime", errno)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *timer) stop() {
	if t.file != nil {
		t.release()
		_ = t.file.Close()
	}
}
