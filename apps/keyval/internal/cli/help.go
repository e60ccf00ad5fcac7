package cli

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/session"
)

const helpHead = `keyval is a key-value store that is replicated across machines with Raft.
The storage of its Raft log is swappable: choose it with -log-store.
`

const helpExamples = `
  # Start a node with HTTP on localhost:11000, and a second one that joins it.
  keyval -id node0 -log-store=wal ~/node0
  keyval -id node1 -haddr localhost:11001 -raddr localhost:12001 \
    -join :11000 ~/node1

  # Write through one node and read through the other.
  keyval put greeting hello
  keyval get greeting -endpoints :11001
`

const helpTail = `Commands act on the cluster in -endpoints or KEYVAL_ENDPOINTS, otherwise on
localhost:11000. Flags take one dash or two, and go before or after the command and its
arguments; -- ends them. A TIME is in seconds unless it has a unit, as in 500ms or 90d.
`

const helpManual = `
The manual is in the folder docs at https://github.com/forkbikash/keyval.
`

// shortHelp is for keyval without arguments.
const shortHelp = `keyval is a key-value store that is replicated across machines with Raft.

Start a node, with its data in ~/node0:
  keyval -id node0 ~/node0

Then, in another terminal:
  keyval put KEY VALUE       store a value
  keyval get KEY             print it
  keyval list [PREFIX]       list keys and values
  keyval del KEY             delete a key
  keyval history [KEY]       list changes
  keyval revert KEY -to 10m  undo the changes of the last ten minutes

keyval help lists all commands.
`

// overview returns the output of keyval -h.
func overview(sections []section) cmdline.Help {
	h := cmdline.Prose(helpHead)
	for _, s := range sections {
		var items []cmdline.Item
		for _, cmd := range s.commands {
			items = append(items, overviewOf(cmd)...)
		}
		h = append(h, cmdline.Section(s.name, cmdline.List(cmdline.CommandColumn, items...))...)
	}
	return slices.Concat(h, cmdline.Section("Examples", cmdline.Example(helpExamples)), cmdline.Prose(helpTail+session.ExitCodesHelp+helpManual))
}

// overviewOf returns the lines of a command and its subcommands in the output of keyval -h.
func overviewOf(cmd *cmdline.Command) (items []cmdline.Item) {
	if cmd.Run != nil {
		items = append(items, cmd.Item())
	}
	switch {
	case cmd.Name == "": // its subcommands are in the sections
	case cmd.Name == "help":
		items = append(items, cmdline.Item{Tag: "keyval help " + clientTopic, Text: "describe connection flags, tokens and exit codes"})
	case cmd.Brief != "":
		items = append(items, cmdline.Item{Tag: strings.TrimSpace("keyval " + cmd.Name + " COMMAND " + cmd.Args), Text: cmd.Brief})
	default:
		for _, sub := range cmd.Subcommands {
			items = append(items, sub.Item())
		}
	}
	return items
}

// plainHelp is the layout for a command that takes no arguments. usage may be empty.
func plainHelp(about, usage string, flags []*cmdline.Setting) cmdline.Help {
	return slices.Concat(cmdline.Prose(about), cmdline.Section("Usage", cmdline.Example(usage)), cmdline.FlagSection("Flags", flags, cmdline.HelpFlag))
}

// clientTopic is the argument of keyval help for what the commands that connect to a cluster have in common.
const clientTopic = "client"

// helpCommand is keyval help.
func helpCommand(root *cmdline.Command) *cmdline.Command {
	return &cmdline.Command{
		Name: "help", Args: "[COMMAND]", Summary: "print this text, or the help for COMMAND", Layout: root.Help, SeeHelp: "keyval -h",
		ReadArgs: func(c *cmdline.Call) ([]string, error) { return c.Words, nil }, // any command line may follow
		Run: func(_ context.Context, c *cmdline.Call) error {
			switch {
			case len(c.Args) == 0:
			case c.Args[0] == clientTopic:
				return c.PrintHelp(session.ConnectionHelp())
			case root.Subcommand(c.Args[0]) == nil:
				return unknownCommand(root, c.Args[0], false)
			}
			cmd := root
			for _, word := range c.Args {
				sub := cmd.Subcommand(word)
				if sub == nil || cmd.SharesHelp(sub) {
					break
				}
				cmd = sub
			}
			return c.PrintHelp(cmd.Help())
		},
	}
}

// manualName is the hidden command that generates the manual page for packages.
const manualName = "__manual"

// manualCommand prints keyval(1).
func manualCommand() *cmdline.Command {
	return &cmdline.Command{
		Name: manualName, Summary: "print the manual page", Hidden: true, Verbatim: true,
		Run: func(_ context.Context, c *cmdline.Call) error {
			page := manual.Page{Version: c.Version, Program: c.Root(), Common: session.ConnectionHelp()}
			_, err := io.WriteString(c.Stdout, page.Roff())
			return err
		},
	}
}
