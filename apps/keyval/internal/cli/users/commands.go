package users

import (
	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

// Commands returns the commands for logins, users, roles and tokens.
func Commands() []*cmdline.Command {
	return []*cmdline.Command{
		loginCommand(), logoutCommand(), whoamiCommand(),
		{Name: "user", Aliases: []string{"users"}, Brief: "manage users, their passwords and their roles", Subcommands: userCommands()},
		{Name: "role", Aliases: []string{"roles"}, Brief: "manage roles and their permissions", Subcommands: roleCommands()},
		{Name: "token", Aliases: []string{"tokens"}, Brief: "manage tokens for programs and joining nodes", Subcommands: tokenCommands()},
		{Name: "access", Aliases: []string{"auth"}, Brief: "enable or disable authentication", Subcommands: accessCommands()},
	}
}
