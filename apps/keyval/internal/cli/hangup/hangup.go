// Package hangup lets the commands that run as services survive SIGHUP.
package hangup

import (
	"os"
	"os/signal"
	"syscall"
)

// IgnoreWithoutTerminal ignores SIGHUP unless the process has a controlling terminal. In a terminal, the
// signal means that the terminal was closed. A service gets it from log rotation and certificate hooks,
// which expect it to keep running.
func IgnoreWithoutTerminal() {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	_ = tty.Close() // read-only
}
