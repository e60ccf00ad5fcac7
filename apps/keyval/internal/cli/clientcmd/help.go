package clientcmd

import (
	"fmt"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
)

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

// ExitCodesHelp is the paragraph on the exit codes of the commands that connect to a cluster.
const ExitCodesHelp = `
Exit codes: 0 success, 1 failure, 2 usage error, 3 key or lease not found, or condition not met,
4 a write got no answer and may have been applied.
`

const connectionAbout = `
A command acts on the cluster in -endpoints or KEYVAL_ENDPOINTS, otherwise on that of your latest login,
otherwise on localhost:11000. keyval whoami shows the cluster and the user.

In CI or cron, set KEYVAL_TOKEN to the output of keyval token add. It replaces the saved logins, and
addresses then default to https://. It is never sent in plain text to another host. If it is set but
empty, a command fails rather than use a saved login.
`

// ConnectionHelp describes the flags, variables and exit codes that all these commands share.
func ConnectionHelp() string {
	text := "Connection flags:\n"
	for _, s := range new(session).connectionSettings() {
		text += s.Help()
	}
	return text + connectionAbout + ExitCodesHelp
}

// help returns the output of keyval NAME -h.
func (cmd *command) help() string {
	var b strings.Builder
	fmt.Fprintf(&b, "keyval %s: %s.\n\nUsage:\n  keyval %s [flags] %s", cmd.name, cmd.summary, cmd.name, cmd.args)
	text := strings.TrimRight(b.String(), " ") + "\n"
	if cmd.about != "" {
		text += "\n" + cmd.about
	}
	if example := examples[cmd.name]; example != "" {
		text += "\nExamples:" + example
	}
	text += "\nFlags:\n"
	for _, s := range cmd.settings[:len(cmd.settings)-len(new(session).connectionSettings())] {
		text += s.Help()
	}
	return text + "\nSee keyval help client for -endpoints, -timeout, TLS, logins and exit codes.\n"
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
