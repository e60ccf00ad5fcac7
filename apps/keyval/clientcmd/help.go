package clientcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// groups returns all commands, in the order of the help.
func groups() []group {
	return []group{
		{name: "Keys", commands: []*command{
			getCommand(), putCommand(), delCommand(), listCommand(), txnCommand(), watchCommand(), exportCommand(), importCommand(),
		}},
		{name: "Coordination", commands: append(leaseCommands(), lockCommand(), electCommand())},
		{name: "Cluster", brief: map[string]string{"members": "transfer leadership; drain, promote, demote or remove a member"}, commands: slices.Concat(
			[]*command{statusCommand(), membersCommand()}, memberCommands(), []*command{settingsCommand(), secureCommand(), benchCommand(), doctorCommand(), debugCommand()}, backupCommands(), []*command{restoreCommand()})},
		{name: "Access", brief: map[string]string{
			"user": "manage users, their passwords and their roles", "role": "manage roles and their permissions",
			"token": "manage tokens for programs and joining nodes", "access": "enable or disable authentication",
		}, commands: slices.Concat([]*command{loginCommand(), logoutCommand(), whoamiCommand()}, userCommands(), roleCommands(), tokenCommands(), accessCommands())},
	}
}

type group struct {
	name     string
	commands []*command
	// brief holds the summaries of command groups that the program's help shows as a single line.
	brief map[string]string
}

func (p program) commands() (all []*cli.Command) {
	grouped := map[string]*cli.Command{}
	for _, g := range groups() {
		for _, cmd := range g.commands {
			one := p.command(cmd)
			group, name, isGrouped := strings.Cut(cmd.name, " ")
			if !isGrouped {
				all = append(all, one)
				grouped[cmd.name] = one // it may have subcommands
				continue
			}
			if grouped[group] == nil {
				grouped[group] = p.group(group)
				all = append(all, grouped[group])
			}
			one.Name = name
			grouped[group].Subcommands = append(grouped[group].Subcommands, one)
		}
	}
	auth := *grouped["access"] // etcdctl's name for it
	auth.Name, auth.Hidden = "auth", true
	return append(all, &auth)
}

// group returns keyval NAME, the parent of the commands whose names begin with NAME.
func (p program) group(name string) *cli.Command {
	group := &cli.Command{Name: name, HideHelp: true}
	group.Action = func(c *cli.Context) error { return cmdline.NoCommandOf(name, c.Args().First(), group.Subcommands) }
	group.OnUsageError = p.ExplainUsage("keyval "+name+" COMMAND -h", groupHelp(name))
	return group
}

// Summary lists the commands by group, for the program's help.
func Summary() string {
	var b strings.Builder
	for _, g := range groups() {
		b.WriteString("\n" + g.name + ":\n")
		reported := ""
		for _, cmd := range g.commands {
			group, _, below := strings.Cut(cmd.name, " ")
			switch summary := g.brief[group]; {
			case summary == "" || !below: // includes keyval members, which also has subcommands
				b.WriteString(cmd.helpLine())
			case group != reported:
				b.WriteString(cmdline.HelpLine("  keyval "+group+" COMMAND", summary, helpColumn))
				reported = group
			}
		}
	}
	return b.String()
}

// ExitCodes is an earlier wording of [ExitCodesHelp].
//
// Deprecated: Use ExitCodesHelp.
const ExitCodes = `
Exit codes: 0 done, 1 failed, 2 wrong command line, 3 there is no such key or lease, or it is not
as demanded, 4 a write without an answer, which may have been applied.
`

// ExitCodesHelp is the paragraph on exit codes in the help of every command that connects to a cluster.
const ExitCodesHelp = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 key or lease not found, or condition not met,
4 a write got no answer and may have been applied.
`

// help returns the output of keyval NAME -h.
func (cmd *command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "keyval %s: %s.\n\nUsage:\n  keyval %s [flags] %s", cmd.name, cmd.summary, cmd.name, cmd.args)
	text := strings.TrimRight(b.String(), " ") + "\n"
	if cmd.about != "" {
		text += "\n" + cmd.about
	}
	text += "\nFlags:\n"
	for _, s := range cmd.settings {
		text += s.Help()
	}
	return text + "  -h, -help                print this text\n" + ExitCodesHelp
}

// helpColumn is the column where descriptions start.
const helpColumn = 29

// helpLine returns the command's line in the program's help.
func (cmd *command) helpLine() string {
	return cmdline.HelpLine("  "+strings.TrimSpace("keyval "+cmd.name+" "+cmd.args), cmd.summary, helpColumn)
}

// groupHelp lists the commands of a group, such as those of keyval lease.
func groupHelp(group string) string {
	text := "Usage:\n"
	for _, g := range groups() {
		for _, cmd := range g.commands {
			if strings.HasPrefix(cmd.name, group+" ") {
				text += cmd.helpLine()
			}
		}
	}
	return text + "keyval " + group + " COMMAND -h prints the help for a command.\n"
}
