package app

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/forkbikash/keyval/apps/keyval/clientcmd"
	"github.com/forkbikash/keyval/apps/keyval/cmdline"
	"github.com/forkbikash/keyval/apps/keyval/offline"
	"github.com/forkbikash/keyval/apps/keyval/plugs"
	"github.com/forkbikash/keyval/apps/keyval/server"
	"github.com/forkbikash/keyval/client"
)

// Plugs are the parts that a node can be made of.
type Plugs = plugs.Table

// Builtin returns the plugs that come with keyval. The caller may add to them.
func Builtin() Plugs { return plugs.Builtin() }

// Main runs the program with the process's arguments and ends the process.
func Main(p Plugs) {
	ctx, stop := signal.NotifyContext(context.Background(), cmdline.StopSignals()...)
	context.AfterFunc(ctx, stop) // so that a second signal ends a shutdown that hangs
	main := newProgram(p, os.Stdout, os.Stderr)
	main.Restartable = true
	os.Exit(main.run(ctx, os.Args)) //nolint:revive // Main stands in for main, also in programs with plugs of their own
}

// Run runs the program until it ends or ctx does, and returns its exit code. args[0]
// is its name. Unlike [Main] it may be called many times, also at once.
func Run(ctx context.Context, p Plugs, args []string, stdout, stderr io.Writer) int {
	return newProgram(p, stdout, stderr).run(ctx, args)
}

// program is the command line with what it may reach.
type program struct {
	cmdline.Process
	plugs  Plugs
	serve  func(ctx context.Context, cfg server.Config, p Plugs, stdout, stderr io.Writer) error
	isEtcd bool // by the name that it was started under
}

func newProgram(p Plugs, stdout, stderr io.Writer) program {
	process := cmdline.Process{Stdin: os.Stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv, Environ: os.Environ, Version: buildVersion()}
	return program{Process: process, plugs: p, serve: server.Serve}
}

func (p program) run(ctx context.Context, args []string) int {
	if len(args) > 0 && calledEtcd(args[0]) {
		p.isEtcd = true
		args = append([]string{args[0], etcdName}, args[1:]...)
	}
	return p.Run(ctx, p.app(), args)
}

// app is the command line. Without a subcommand it serves, as the original did.
func (p program) app() *cli.App {
	node := server.NewFlags(p.plugs)
	p.Variables = append([]string{cmdline.DirVariable, cmdline.EndpointsVariable, client.LoginVariable, server.JoinTokenVariable}, new(cmdline.TLS).Variables()...)
	var flags []cli.Flag // wherever one of them stands, it counts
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
			Action:       p.helpCommand,
			OnUsageError: p.ExplainUsage("keyval -h", help()),
		},
	}, clientcmd.Commands(p.Process, p.plugs), offline.Commands(p.Process, p.plugs), []*cli.Command{
		p.etcdCommand(node), p.readyCommand(), p.certCommand(), p.demoCommand(), p.completionCommand(), p.completeCommand(), p.manualCommand(),
	})
	p.preferNodes(app.Commands, node)
	return app
}

// helpCommand is keyval help, of which keyval help COMMAND is a part.
func (p program) helpCommand(c *cli.Context) error {
	if !c.Args().Present() {
		_, err := io.WriteString(p.Stdout, help())
		return err
	}
	return p.app().RunContext(c.Context, append(append([]string{c.App.Name}, c.Args().Slice()...), "-h"))
}

// serveHelpCommand lists the flags of a node.
const serveHelpCommand = "keyval serve -h"

// explainRootUsage is for what stands before any command. There are the flags of a
// node, and one of a command is told its place.
func (p program) explainRootUsage() cli.OnUsageErrorFunc {
	explain := p.ExplainUsage(serveHelpCommand, help())
	return func(c *cli.Context, err error, isSubcommand bool) error {
		name, _ := strings.CutPrefix(err.Error(), "flag provided but not defined: -")
		for _, cmd := range c.App.Commands {
			if slices.ContainsFunc(cmd.Flags, func(f cli.Flag) bool { return f.Names()[0] == name }) {
				return cmdline.Usagef("-%s goes after the command, as in keyval %s -%s", name, cmd.Name, name)
			}
		}
		return explain(c, err, isSubcommand)
	}
}

// plainCommand is a command with flags of its own, and without arguments.
type plainCommand struct {
	name, does string
	head       string // of its help, up to the flags
	settings   []*cmdline.Setting
	instead    func(arg string) string // what whoever gives an argument should do
	run        func(context.Context) error
}

func (p program) plain(c plainCommand) *cli.Command {
	cmd := &cli.Command{Name: c.name, Usage: c.does, HideHelp: true}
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
			return cmdline.Usagef("%s takes no arguments, got %q: %s", c.name, arg, c.instead(arg))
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

// version is set by the linker in a release; `go install` needs no such help.
var version string

const modulePath = "github.com/forkbikash/keyval/apps/keyval"

// buildVersion is the version of keyval in this program, which may be another's
// main module.
func buildVersion() string {
	if version != "" {
		return version
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "(unknown)"
	}
	for _, m := range append(info.Deps, &info.Main) {
		if m.Path == modulePath && m.Version != "" {
			return m.Version
		}
	}
	return "(devel)"
}

func versionLine() string {
	return fmt.Sprintf("keyval %s %s %s/%s", buildVersion(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
