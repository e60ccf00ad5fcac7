package bench

import (
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// datasync skips the metadata that is not needed to read the data again.
func datasync(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }

// diskBytes returns how much this process has written to disks, in whole pages.
func diskBytes() int64 {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // 0 means unknown

	return int64(used.Oublock) * 512 //nolint:unconvert // it is shorter on some systems
}

// A timer sleeps on a timerfd. Go's own timers are up to a millisecond late, which is more than a
// commit takes, and would count as latency.
type timer struct {
	fd   int
	file *os.File
}

func newTimer() (timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	return timer{fd, os.NewFile(uintptr(fd), "timerfd")}, os.NewSyscallError("timerfd_create", err)
}

func (t timer) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}
	_, err := t.file.Read(make([]byte, 8))
	return err
}

func (t timer) stop() { _ = t.file.Close() }
