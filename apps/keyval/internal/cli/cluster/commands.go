package cluster

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// Commands returns the commands that inspect and configure a cluster.
func Commands(table plugs.Table) []*cmdline.Command {
	return []*cmdline.Command{
		statusCommand(), membersCommand(), settingsCommand(), usageCommand(),
		{Name: "quota", Aliases: []string{"quotas"}, Brief: "limit the size of a prefix", Subcommands: quotaCommands()},
		secureCommand(), benchCommand(table), eventsCommand(), doctorCommand(table), debugCommand(table),
	}
}
