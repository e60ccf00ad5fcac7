package childprocess

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// A Process is a command and all its descendants.
type Process interface {
	// Ended delivers the result of the command itself, once: nil, a [cmdline.ExitError] with the
	// exit code that a shell would report, or another error.
	Ended() <-chan error
	// Gone is closed when the command and all its descendants have exited.
	Gone() <-chan struct{}
	// Forward forwards a signal that this process received.
	Forward(sig os.Signal)
	// Terminate asks all processes to exit, if the platform supports that.
	Terminate()
	// Kill kills all current processes. It may miss one that is just starting, so repeat it until
	// Gone is closed.
	Kill()
}

// exitError converts an error from exec.Cmd.Wait to the command's result.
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

// A Front is the process between this one and the user: see [Relay]. It is the process that the
// shell's job control sees, and it forwards signals.
type Front struct {
	PID  int
	gone chan struct{}
}

// Gone returns a channel that is closed when the front exits, which happens first only if it was
// killed. It returns nil if f is nil.
func (f *Front) Gone() <-chan struct{} {
	if f == nil {
		return nil
	}
	return f.gone
}
