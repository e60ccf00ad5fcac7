package childprocess

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// A Process is a command with all that it has started.
type Process interface {
	// Ended tells once how the command itself has ended: with nil, a [cmdline.ExitError]
	// with the code that a shell would have, or another error.
	Ended() <-chan error
	// Gone is closed when nothing runs any more that the command has started.
	Gone() <-chan struct{}
	// Forward passes on a signal that this process got.
	Forward(sig os.Signal)
	// Terminate asks all to end, where there is a way to ask.
	Terminate()
	// Kill ends all that there is at the moment. What was just being started may be
	// left: repeat it until all is gone.
	Kill()
}

// exitError is how a child ended that os/exec waited for.
func exitError(err error) error {
	var exit *exec.ExitError
	if !errors.As(err, &exit) {
		return err
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return cmdline.ExitError{Code: 128 + int(status.Signal())}
	}
	return cmdline.ExitError{Code: exit.ExitCode()}
}

// A Front is the process that stands between this one and its user: see [Relay]. It has
// the place in the shell's job, and passes on signals.
type Front struct {
	PID  int
	gone chan struct{}
}

// Gone is closed when the front has ended, which it does first only if it was killed.
// Without a front it is nil.
func (f *Front) Gone() <-chan struct{} {
	if f == nil {
		return nil
	}
	return f.gone
}
