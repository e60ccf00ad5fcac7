package clientcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/cmdline"
)

// groups are the commands in the order of the help.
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
	// brief has what the groups of commands do of which the program's help lists none.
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
				grouped[cmd.name] = one // which may have others below it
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
	auth := *grouped["access"] // as etcdctl calls it
	auth.Name, auth.Hidden = "auth", true
	return append(all, &auth)
}

// group is keyval NAME, for the commands whose names begin with it.
func (p program) group(name string) *cli.Command {
	group := &cli.Command{Name: name, HideHelp: true}
	group.Action = func(c *cli.Context) error { return cmdline.NoCommandOf(name, c.Args().First(), group.Subcommands) }
	group.OnUsageError = p.ExplainUsage("keyval "+name+" COMMAND -h", groupHelp(name))
	return group
}

// Summary lists the commands by groups, for the help of the program.
func Summary() string {
	var b strings.Builder
	for _, g := range groups() {
		b.WriteString("\n" + g.name + ":\n")
		told := ""
		for _, cmd := range g.commands {
			group, _, below := strings.Cut(cmd.name, " ")
			switch does := g.brief[group]; {
			case does == "" || !below: // such as keyval members, which has others below it
				b.WriteString(cmd.helpLine())
			case group != told:
				b.WriteString(cmdline.HelpLine("  keyval "+group+" COMMAND", does, helpColumn))
				told = group
			}
		}
	}
	return b.String()
}

// ExitCodes is part of the help of each command that talks to a cluster.
const ExitCodes = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 key or lease not found, or condition not met,
4 a write got no answer and may have been applied.
`

// help is what keyval NAME -h prints.
func (cmd *command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "keyval %s: %s.\n\nUsage:\n  keyval %s [flags] %s", cmd.name, cmd.does, cmd.name, cmd.args)
	text := strings.TrimRight(b.String(), " ") + "\n"
	if cmd.about != "" {
		text += "\n" + cmd.about
	}
	text += "\nFlags:\n"
	for _, s := range cmd.settings {
		text += s.Help()
	}
	return text + "  -h, -help                print this text\n" + ExitCodes
}

// helpColumn is where the words begin.
const helpColumn = 29

// helpLine is the command's line in the help of the program.
func (cmd *command) helpLine() string {
	return cmdline.HelpLine("  "+strings.TrimSpace("keyval "+cmd.name+" "+cmd.args), cmd.does, helpColumn)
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
