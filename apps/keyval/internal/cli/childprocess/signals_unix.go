//go:build unix

package childprocess

import (
	"os"
	"syscall"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

func forwarded() []os.Signal {
	return append(cmdline.StopSignals(), syscall.SIGQUIT, syscall.SIGUSR1, syscall.SIGUSR2)
}
