package timerslack

import (
	"time"

	"golang.org/x/sys/unix"
)

// usual is the default timer slack of Linux.
const usual = 50 * time.Microsecond

// Relax raises the timer slack of all threads to 1 ms, unless the process was given another
// slack, for example by systemd's TimerSlackNSec. Later threads and child processes inherit it.
func Relax() {
	now, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(now) == usual {
		relaxThreads()
	}
}
