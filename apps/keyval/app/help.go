package app

import (
	"context"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/clientcmd"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/manual"
)

const helpHead = `keyval keeps keys and values on several machines, in agreement through Raft.

Nodes:
  keyval [flags] DIR         run a node whose data is in DIR
  keyval serve [flags] DIR   the same; keyval serve -h lists the flags
  keyval etcd [flags]        run a node with the flags of etcd
  keyval ready               say whether the node of this machine is ready, for probes
  keyval log COMMAND DIR     look into, check or move the log of a stopped node
  keyval recover DIR         go on with one node if the majority is lost
  keyval cert COMMAND DIR    make certificates, for Raft over TLS
`

const helpTail = `
Other:
  keyval demo                show a cluster at work, in a browser
  keyval completion SHELL    have bash, zsh or fish complete what you type
  keyval help [COMMAND]      print this text, or what keyval COMMAND -h does
  keyval -version            print the version

Examples:
  # A node by itself, with HTTP on localhost:11000, and another that joins it.
  keyval -id node0 ~/node0
  keyval -id node1 -haddr localhost:11001 -raddr localhost:12001 \
    -join :11000 ~/node1

  # What is stored through one is read through the other.
  keyval put greeting hello
  keyval get -endpoints :11001 greeting

Flags go before all else, with one dash or two. Commands talk to localhost:11000, or to the nodes
of -endpoints or KEYVAL_ENDPOINTS. A TIME is in seconds, unless it has a unit as 500ms has.
`

// help is what keyval -h prints.
func help() string {
	return cmdline.Wrap(helpHead + clientcmd.Summary() + helpTail + clientcmd.ExitCodes)
}

// manualName is the command that packages are made with. It is in no help.
const manualName = "__manual"

// manualCommand prints keyval(1), which is made of the help of each command.
func (p program) manualCommand() *cli.Command {
	return &cli.Command{
		Name: manualName, Hidden: true, HideHelp: true,
		Action: func(c *cli.Context) error {
			page := manual.Page{Version: buildVersion(), Overview: p.helpOf(c.Context)}
			for _, name := range commandNames(c.App.Commands) {
				page.Commands = append(page.Commands, manual.Command{Name: "keyval " + name, Help: p.helpOf(c.Context, name)})
			}
			_, err := io.WriteString(p.Stdout, page.Roff())
			return err
		},
	}
}

// commandNames are those that have a help of their own: a group may have one for all in it.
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
	return p.printed(ctx, strings.Fields(strings.Join(command, " ")), []string{"-h"})
}
