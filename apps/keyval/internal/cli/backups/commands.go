package backups

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands for backups and archives.
func Commands() []*cmdline.Command {
	return []*cmdline.Command{
		backupCommand(), restoreCommand(),
		{Name: "archive", Brief: "back up continuously, to a directory or S3", Subcommands: archiveCommands()},
	}
}
