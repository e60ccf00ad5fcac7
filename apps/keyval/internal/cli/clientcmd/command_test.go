package clientcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
)

// Completion does not offer these names, so make promises cannot see them.
func TestReleasedAliases(t *testing.T) {
	all := program{}.commands()
	for _, line := range []string{
		"auth enable", "delete", "member list", "setting", "leases list", "quotas list", "users list", "roles list", "tokens list",
		"user del", "role remove", "quota delete",
	} {
		commands := all
		for word := range strings.FieldsSeq(line) {
			i := slices.IndexFunc(commands, func(c *cli.Command) bool { return c.HasName(word) })
			if i < 0 {
				t.Fatalf("keyval %s no longer exists", line)
			}
			commands = commands[i].Subcommands
		}
	}
}
