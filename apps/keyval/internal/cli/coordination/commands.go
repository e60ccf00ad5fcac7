package coordination

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands for leases, locks and elections.
func Commands() []*cmdline.Command {
	return []*cmdline.Command{{Name: "lease", Aliases: []string{"leases"}, Subcommands: leaseCommands()}, lockCommand(), electCommand()}
}
