package cmdline

import (
	"os"
	"os/signal"
	"syscall"
)

// IgnoreHangupWithoutTerminal ignores SIGHUP unless the process has a controlling terminal. In a terminal, the
// signal means that the terminal was closed. A service gets it from log rotation and certificate hooks,
// which expect it to keep running.
func IgnoreHangupWithoutTerminal() {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		signal.Ignore(syscall.SIGHUP)
		return
	}
	_ = tty.Close() // read-only
}

// Hangups returns a channel that receives SIGHUP, which log rotation tools send. After the call,
// SIGHUP no longer stops the program.
func Hangups() <-chan os.Signal {
	signal.Ignore(syscall.SIGHUP) // undoes earlier calls of Notify
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	return hangups
}
