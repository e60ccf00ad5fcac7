package transfer

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands that export and import keys.
func Commands() []*cmdline.Command { return []*cmdline.Command{exportCommand(), importCommand()} }
