//go:build !linux

package childprocess

import (
	"context"
	"os"
	"os/exec"
)

// Relay does nothing on this platform: this process does the work, and has no front.
func Relay(context.Context) (front *Front, relayed bool, err error) { return nil, false, nil }

// Signals returns the signals to forward to a command.
func Signals(*Front) []os.Signal { return forwarded() }

// Start starts a command. If terminal is true, the command can read from the terminal.
func Start(cmd *exec.Cmd, _ *Front, terminal bool) (Process, error) { return start(cmd, terminal) }
