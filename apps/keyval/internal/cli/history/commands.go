package history

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands that read and change the history.
func Commands() []*cmdline.Command {
	return []*cmdline.Command{historyCommand(), diffCommand(), revertCommand(), purgeCommand()}
}
