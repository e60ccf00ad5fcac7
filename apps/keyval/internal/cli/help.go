package cli

import (
	"context"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/clientcmd"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/manual"
)

const helpHead = `keyval is a key-value store that is replicated across machines with Raft.
The storage of its Raft log is swappable: choose it with -log-store.

Nodes:
  keyval [flags] DIR         run a node with the data directory DIR
  keyval serve [flags] DIR   same as above; keyval serve -h lists the flags
  keyval etcd [flags]        run a node with etcd's flags
  keyval etcd check [flags]  check whether keyval can replace a member of etcd
  keyval ready               check or wait until a node is ready
`

const helpTail = `
Maintenance:
  keyval log COMMAND DIR     inspect, verify or migrate a stopped node's log
  keyval recover DIR         recover from one node after losing the quorum
  keyval rejoin DIR          set a node's data aside, and join as a new member
  keyval cert COMMAND DIR    create TLS certificates

Other:
  keyval demo                run an interactive Raft demo in a browser
  keyval completion SHELL    print a completion script for bash, zsh or fish
  keyval help [COMMAND]      print this text, or the help for COMMAND
  keyval help client         describe connection flags, tokens and exit codes
  keyval version             print the version; so does keyval -version

Examples:
  # Start a node with HTTP on localhost:11000, and a second one that joins it.
  keyval -id node0 -log-store=wal ~/node0
  keyval -id node1 -haddr localhost:11001 -raddr localhost:12001 \
    -join :11000 ~/node1

  # Write through one node and read through the other.
  keyval put greeting hello
  keyval get greeting -endpoints :11001

Commands act on the cluster in -endpoints or KEYVAL_ENDPOINTS, otherwise on that of your latest login, otherwise on
localhost:11000; keyval whoami shows which. Flags take one dash or two, and go before or after the command and its
arguments; -- ends them. A TIME is in seconds unless it has a unit, as in 500ms or 90d.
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

// help returns the output of keyval -h.
func help() string {
	return cmdline.Wrap(helpHead + clientcmd.Summary() + helpTail + clientcmd.ExitCodesHelp)
}

// clientTopic is the argument of keyval help that prints clientHelp.
const clientTopic = "client"

// clientHelp describes what the commands that connect to a cluster have in common.
func clientHelp() string { return cmdline.Wrap(clientcmd.ConnectionHelp()) }

// manualName is the hidden command that generates the manual page for packages.
const manualName = "__manual"

// manualCommand prints keyval(1), which is generated from the commands' help.
func (p program) manualCommand() *cli.Command {
	return &cli.Command{
		Name: manualName, Hidden: true, HideHelp: true,
		Action: func(c *cli.Context) error {
			page := manual.Page{Version: p.Version, Overview: p.helpOf(c.Context), Common: clientHelp()}
			for _, name := range commandNames(c.App.Commands) {
				page.Commands = append(page.Commands, manual.Command{Name: "keyval " + name, Help: p.helpOf(c.Context, name)})
			}
			_, err := io.WriteString(p.Stdout, page.Roff())
			return err
		},
	}
}

// commandNames returns the names of all visible commands and subcommands. The commands of a group
// may share one help text.
func commandNames(all []*cli.Command) (names []string) {
	for _, c := range all {
		if c.Hidden || c.Name == "help" {
			continue
		}
		names = append(names, c.Name)
		for _, sub := range c.Subcommands {
			names = append(names, c.Name+" "+sub.Name)
		}
	}
	return names
}

func (p program) helpOf(ctx context.Context, command ...string) string {
	return p.captureOutput(ctx, strings.Fields(strings.Join(command, " ")), []string{"-h"})
}
