package keys

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands that read and write keys.
func Commands() []*cmdline.Command {
	return []*cmdline.Command{getCommand(), putCommand(), delCommand(), listCommand(), txnCommand(), watchCommand()}
}
