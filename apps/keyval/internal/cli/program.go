package cli

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/internal/base/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/clientcmd"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/offline"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/safejson"
	"github.com/forkbikash/keyval/apps/keyval/internal/cli/tlsflags"
	"github.com/forkbikash/keyval/apps/keyval/internal/server"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/client"
)

// Run runs a command line until it finishes or ctx is done, and returns its exit code. args[0] is the
// program name.
func Run(ctx context.Context, p cmdline.Process, table plugs.Table, args []string) int {
	return program{Process: p, plugs: table, serve: server.Serve}.run(ctx, args)
}

// program is the command line together with its dependencies.
type program struct {
	cmdline.Process
	plugs   plugs.Table
	serve   func(ctx context.Context, cfg server.Config, p plugs.Table, stdout, stderr io.Writer) error
	outputs *outputs // set by run
}

func (p program) run(ctx context.Context, args []string) int {
	if len(args) > 0 && calledEtcd(args[0]) {
		args = append([]string{args[0], etcdName}, args[1:]...)
	}
	p.outputs = &outputs{rawStdout: p.Stdout, rawStderr: p.Stderr}
	defer p.outputs.close()
	app := p.app()
	if len(args) > 0 {
		args = slices.Concat(args[:1], commandFirst(app, args[1:]))
	}
	p.Stderr = p.outputs // the commands have their own copy of p
	return p.Run(ctx, app, args)
}

// app builds the command line. Without a subcommand it runs a node, as the original keyval did.
func (p program) app() *cli.App {
	node := server.NewFlags(p.plugs)
	p.Variables = append([]string{cmdline.DirVariable, cmdline.EndpointsVariable, cmdline.TokenVariable, client.LoginVariable, server.JoinTokenVariable}, new(tlsflags.Flags).Variables()...)
	var flags []cli.Flag // accepted both before and after "serve"
	for _, s := range node.Settings() {
		flags, p.Variables = append(flags, s.Flag()), append(p.Variables, s.Env())
	}
	app := p.NewApp()
	app.Flags = append(slices.Clone(flags), &cli.BoolFlag{Name: "version", DisableDefaultText: true})
	app.Action = func(c *cli.Context) error { return p.serveCommand(c, node) }
	app.OnUsageError = p.explainRootUsage()
	app.Commands = slices.Concat([]*cli.Command{
		{
			Name: "serve", Usage: "run a node", Flags: flags, HideHelp: true,
			Action:       func(c *cli.Context) error { return p.serveCommand(c, node) },
			OnUsageError: p.ExplainUsage(serveHelpCommand, node.Help()),
		},
		{
			Name: "help", Usage: "print this text", HideHelp: true,
			Action: p.helpCommand,
			OnUsageError: func(c *cli.Context, err error, isSubcommand bool) error { // help is too slow for every start
				return p.ExplainUsage("keyval -h", help())(c, err, isSubcommand)
			},
		},
	}, clientcmd.Commands(p.Process, p.plugs), offline.Commands(p.Process, p.plugs), []*cli.Command{
		p.etcdCommand(node), p.readyCommand(), p.certCommand(), p.demoCommand(), p.versionCommand(), p.completionCommand(), p.completeCommand(), p.manualCommand(),
	})
	return app
}

// helpCommand implements keyval help and keyval help COMMAND.
func (p program) helpCommand(c *cli.Context) error {
	if !c.Args().Present() {
		_, err := io.WriteString(p.Stdout, help())
		return err
	}
	if c.Args().First() == clientTopic {
		_, err := io.WriteString(p.Stdout, clientHelp())
		return err
	}
	// Pass on only the names of commands: after an argument, -h could be a value, as in put KEY -h.
	line, commands := []string{c.App.Name}, c.App.Commands
	for _, word := range c.Args().Slice() {
		cmd := findCommand(commands, word)
		if cmd == nil {
			break
		}
		line, commands = append(line, word), cmd.Subcommands
	}
	if len(line) == 1 {
		return unknownCommand(c.App, c.Args().First(), false)
	}
	return p.app().RunContext(c.Context, append(line, "-h"))
}

// serveHelpCommand lists the flags of a node.
const serveHelpCommand = "keyval serve -h"

// explainRootUsage handles flag errors in a command line that names no command, where only node flags
// are valid.
func (p program) explainRootUsage() cli.OnUsageErrorFunc {
	return func(c *cli.Context, err error, isSubcommand bool) error {
		name, _ := strings.CutPrefix(err.Error(), "flag provided but not defined: -")
		if commandFlag(c.App.Commands, name) != nil {
			return cmdline.Usagef("-%s is not a node flag, and no command that takes it follows: see keyval -h", name)
		}
		return p.ExplainUsage(serveHelpCommand, help())(c, err, isSubcommand)
	}
}

// plainCommand is a command that has its own flags and takes no arguments.
type plainCommand struct {
	name, summary string
	head          string // the help text before the flags
	settings      []*cmdline.Setting
	argHint       func(arg string) string // advice for a user who passes an argument
	run           func(context.Context) error
}

func (p program) plain(c plainCommand) *cli.Command {
	cmd := &cli.Command{Name: c.name, Usage: c.summary, HideHelp: true}
	help := c.head
	for _, s := range c.settings {
		help += s.Help()
		cmd.Flags = append(cmd.Flags, s.Flag())
	}
	help += "  -h, -help                print this text\n"
	cmd.OnUsageError = p.ExplainUsage("keyval "+c.name+" -h", help)
	cmd.Action = func(given *cli.Context) error {
		if given.Args().Present() {
			arg := given.Args().First()
			return cmdline.Usagef("%s takes no arguments, got %q: %s", c.name, arg, c.argHint(arg))
		}
		for _, s := range c.settings {
			if err := s.Resolve(p.Getenv); err != nil {
				return err
			}
		}
		return c.run(given.Context)
	}
	return cmd
}

// output is the value of -o, for commands that print one line for each result.
type output string

func (o *output) setting() *cmdline.Setting {
	return &cmdline.Setting{
		Name: "o", Arg: "FORMAT", NoEnv: true, Usage: "output format: table, json", Default: "table", Words: []string{"table", "json"},
		Parse: cmdline.OneOf(o, "table", "json"),
	}
}

// print prints a result: as JSON the fields, and otherwise the text.
func (o *output) print(to io.Writer, text string, fields map[string]any) error {
	if *o == "json" {
		return safejson.NewEncoder(to).Encode(fields)
	}
	_, err := fmt.Fprintln(to, text)
	return err
}

// versionCommand is keyval version.
func (p program) versionCommand() *cli.Command {
	var out output
	return p.plain(plainCommand{
		name: "version", summary: "print the version", settings: []*cmdline.Setting{out.setting()},
		head:    "keyval version prints the version of this program. keyval status shows those of the nodes.\n\nFlags:\n",
		argHint: func(string) string { return "use keyval status for the version of a node" },
		run: func(context.Context) error {
			return out.print(p.Stdout, p.versionLine(), map[string]any{"version": p.Version, "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH})
		},
	})
}

func (p program) versionLine() string {
	return fmt.Sprintf("keyval %s %s %s/%s", p.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
