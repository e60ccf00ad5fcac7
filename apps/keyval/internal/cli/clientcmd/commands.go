package clientcmd

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
)

// KeyCommands returns the commands that read and write keys.
func KeyCommands() []*cmdline.Command {
	return []*cmdline.Command{getCommand(), putCommand(), delCommand(), listCommand(), txnCommand(), watchCommand(), exportCommand(), importCommand()}
}

// HistoryCommands returns the commands that read and change the history.
func HistoryCommands() []*cmdline.Command {
	return []*cmdline.Command{historyCommand(), diffCommand(), revertCommand(), purgeCommand()}
}

// CoordinationCommands returns the commands for leases, locks and elections.
func CoordinationCommands() []*cmdline.Command {
	return []*cmdline.Command{{Name: "lease", Aliases: []string{"leases"}, Subcommands: leaseCommands()}, lockCommand(), electCommand()}
}

// ClusterCommands returns the commands that inspect and configure a cluster.
func ClusterCommands(table plugs.Table) []*cmdline.Command {
	return []*cmdline.Command{
		statusCommand(), membersCommand(), settingsCommand(), usageCommand(),
		{Name: "quota", Aliases: []string{"quotas"}, Brief: "limit the size of a prefix", Subcommands: quotaCommands()},
		secureCommand(), benchCommand(table), eventsCommand(), doctorCommand(table), debugCommand(table),
	}
}

// BackupCommands returns the commands for backups and archives.
func BackupCommands() []*cmdline.Command {
	return []*cmdline.Command{
		backupCommand(), restoreCommand(),
		{Name: "archive", Brief: "back up continuously, to a directory or S3", Subcommands: archiveCommands()},
	}
}

// AccessCommands returns the commands for logins, users, roles and tokens.
func AccessCommands() []*cmdline.Command {
	return []*cmdline.Command{
		loginCommand(), logoutCommand(), whoamiCommand(),
		{Name: "user", Aliases: []string{"users"}, Brief: "manage users, their passwords and their roles", Subcommands: userCommands()},
		{Name: "role", Aliases: []string{"roles"}, Brief: "manage roles and their permissions", Subcommands: roleCommands()},
		{Name: "token", Aliases: []string{"tokens"}, Brief: "manage tokens for programs and joining nodes", Subcommands: tokenCommands()},
		{Name: "access", Aliases: []string{"auth"}, Brief: "enable or disable authentication", Subcommands: accessCommands()},
	}
}
